"""An assistant that answers live. A real one first checks that its user is the customer, and owns the chat."""

import asyncio
import random
from functools import partial
from typing import Annotated, Any, Literal

from fastapi import Body, FastAPI, Request
from fastapi.staticfiles import StaticFiles

import acta
from acta.web import fastapi_stream

app = FastAPI()
client = acta.AsyncClient()
chats = client.queue("plain/chats")
worker = acta.Worker(chats, concurrency=20)
worker.limit("model", rate="2/1s", steps_only=True)


async def model(item: acta.Item, question: str, errors: list[str]) -> str:
    """Stands in for a language model. It words each answer differently, and breaks off once for each error."""
    answer = f"You asked: {question} Here is answer {random.randrange(1000)}, one word at a time."
    for number, word in enumerate(answer.split(" ")):
        if errors and number == 6:
            raise ConnectionError(errors.pop())
        await asyncio.sleep(0.1)
        await item.aio.emit(word + " ", stream="text")
    return answer + " "


@worker.task
async def chat(question: str) -> str:
    item, text = acta.current_item(), ""
    while question != "bye":
        call = partial(model, item, question, errors=["the model has hung up"] if "flaky" in question else [])
        text += await item.aio.step("model", call, limit="model", max_attempts=3, backoff=0.5)
        if "mail" in question:
            await item.aio.emit("Send the mail?", stream="approval")
            if is_approved := await item.aio.wait_signal("approve", step="approval"):
                await item.aio.step("send", lambda: print("the mail is sent"))
            await item.aio.emit(note := "[sent] " if is_approved else "[not sent] ", stream="text")
            text += note
        question = await item.aio.wait_signal("say", step="follow-up")
    return text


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


app.mount("/", StaticFiles(directory="static", html=True))
