"""Two queues that share one limit. Their jobs have costs, and their failures go to failure queues."""
