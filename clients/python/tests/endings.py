def endings(client, job):
    """Why each of a job's claims has ended, oldest first."""
    history = client._http.request("GET", f"/jobs/{job.id}/history")["items"]
    return [entry["ended"] for entry in history if "ended" in entry]
