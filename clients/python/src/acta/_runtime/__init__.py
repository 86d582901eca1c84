"""The state of this process: its clock, logs, forks, threads, event loops and requests in progress."""
