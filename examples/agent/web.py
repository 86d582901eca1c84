"""The page's routes. A real application first checks that its user owns the chat."""

from pathlib import Path
from typing import Annotated, Any, Literal

from agent import chat, client
from fastapi import Body, FastAPI, Request
from fastapi.responses import FileResponse

from acta.web import fastapi_stream

app = FastAPI()


@app.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@app.post("/chats")
async def begin(question: Annotated[str, Body()]) -> str:
    return (await chat.enqueue_async(question)).id


@app.get("/chats/{job}/events")
async def events(job: str, request: Request) -> Any:
    return await fastapi_stream(client, job, request, queue="plain/chats")


@app.post("/chats/{job}/signals/{name}")
async def signal(job: str, name: Literal["say", "approve"], payload: Annotated[str | bool, Body()]) -> None:
    await client.signal(job, name, payload, queue="plain/chats")


@app.post("/chats/{job}/cancel")
async def cancel(job: str) -> None:
    await client.cancel(job, queue="plain/chats")
