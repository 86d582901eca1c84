"""What the benchmarks of rates share."""

import argparse
import statistics
from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

import acta

V = TypeVar("V")


def command_line(description: str | None, concurrency: int = 4) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--concurrency", type=int, default=concurrency)
    parser.add_argument("--rounds", type=int, default=3)
    return parser


def checked_rate(queue: acta.Queue, jobs: int, seconds: float) -> float:
    """The jobs per second, provided that each has returned its payload at its first attempt."""
    if sum(job.attempts == 1 and job.output == job.payload for job in queue.find(status="succeeded")) != jobs:
        raise SystemExit("a job did not succeed at its first attempt")
    return jobs / seconds


def compare(rate: Callable[[str, V], float], languages: Iterable[str], variants: Mapping[str, V], rounds: int) -> None:
    """Run two variants in turns, and print their median rates under their titles."""
    (base_title, base), (other_title, other) = variants.items()
    print(f"| Worker | {base_title}, jobs/s | {other_title}, jobs/s | Ratio |\n| --- | ---: | ---: | ---: |")
    for language in languages:
        pairs = [(rate(language, base), rate(language, other)) for _ in range(rounds)]
        base_rate, other_rate = map(statistics.median, zip(*pairs, strict=True))
        ratio = statistics.median(second / first for first, second in pairs)
        print(f"| {language} | {base_rate:,.0f} | {other_rate:,.0f} | {ratio:.2f} |")


def compare_with_peer(rows: Mapping[str, tuple[Callable[[], float], Callable[[], float]]], rounds: int) -> None:
    """Run each row's peer and Acta in turns, and print their median figures and the ratios of the rounds."""
    print("| Row | Peer | Acta | Ratio | Range |\n| --- | ---: | ---: | ---: | ---: |")
    for title, (peer, own) in rows.items():
        pairs = [(peer(), own()) for _ in range(rounds)]
        peer_rate, own_rate = map(statistics.median, zip(*pairs, strict=True))
        ratios = [second / first for first, second in pairs]
        summary = f"{statistics.median(ratios):.2f} | {min(ratios):.2f} to {max(ratios):.2f}"
        print(f"| {title} | {peer_rate:,.0f} | {own_rate:,.0f} | {summary} |", flush=True)
