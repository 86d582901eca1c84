"""Jobs that misbehave. They share the remote workers and a lane with healthy jobs, on which the general checks run."""
