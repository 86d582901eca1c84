"""The page's routes. A real application first checks that its user is the customer, and owns the chat."""

from pathlib import Path
from typing import Annotated, Any, Literal

from agent import chat, chats, client
from fastapi import Body, FastAPI, Request
from fastapi.responses import FileResponse

from acta.web import fastapi_stream

app = FastAPI()


@app.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@app.post("/customers/{customer}/chats")
async def begin(customer: str, question: Annotated[str, Body()]) -> str:
    return (await chat.using(metadata={"customer": customer}).enqueue_async(question)).id


@app.get("/customers/{customer}/chats")
async def latest(customer: str) -> list[dict[str, Any]]:
    jobs = await chats.find(metadata={"customer": customer}, limit=20)
    return [{"id": job.id, "question": job.payload["question"], "isFork": bool(job.fork_of)} for job in jobs]


@app.get("/chats/{job}/events")
async def events(job: str, request: Request) -> Any:
    return await fastapi_stream(client, job, request, queue=chats)


@app.post("/chats/{job}/signals/{name}")
async def signal(job: str, name: Literal["say", "approve"], payload: Annotated[str | bool, Body()]) -> None:
    await client.signal(job, name, payload, queue=chats)


@app.post("/chats/{job}/regenerate")
async def regenerate(job: str) -> Any:
    answers = [step.name for step in await client.steps(job, queue=chats) if step.name.startswith("model")]
    return (await client.fork(job, from_step=answers[-1])).id if answers else job


@app.post("/chats/{job}/cancel")
async def cancel(job: str) -> None:
    await client.cancel(job, queue=chats)
