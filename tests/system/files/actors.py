"""The client that adds items with files."""

import hashlib
import random
import sys
import time
from urllib.parse import urlencode

from ..actors import Producer

CHUNK_BYTES = 512 * 1024
# Sizes with their weights. Some files end at, or just after, the end of the ledger's first chunk.
SIZES = {0: 2, 1: 2, 3000: 12, CHUNK_BYTES: 1, CHUNK_BYTES + 1: 1, 2 * CHUNK_BYTES + 7: 1}
NAMES = "scan.pdf", "März (1) & 100%.csv"


def digest(content):
    return hashlib.sha256(content).hexdigest()


def input_files(seed, key):
    rng = random.Random(f"{seed} {key} files")
    names = rng.sample(NAMES, rng.randint(1, len(NAMES)))
    sizes = rng.choices(list(SIZES), list(SIZES.values()), k=len(names))
    return {name: rng.randbytes(size) for name, size in zip(names, sizes, strict=True)}


def stored_files(api, job):
    path = f"/jobs/{job}/attachments"
    return [file | {"downloaded": digest(api.call(f"{path}/{file['id']}"))} for file in api.call(path)["items"]]


class Sender(Producer):
    """After a kill, it uploads the files of the last batch again under the same keys."""

    def add(self, number, items):
        # Each job costs several processes and transfers, which must not starve the other queues.
        time.sleep(0.5)
        files = {item["key"]: input_files(self.seed, item["key"]) for item in items}
        with_files = [item | {"attachments": self.upload(item["key"], files[item["key"]])} for item in items]
        answers = super().add(number, with_files)
        for item, answer in zip(items, answers, strict=True):
            digests = {name: digest(content) for name, content in files[item["key"]].items()}
            self.record("sent", id=answer["id"], inputs=digests)
        return answers

    def upload(self, key, files):
        """The requests have no digest, so that only the checks notice content that the ledger has mixed up."""
        return [
            self.post(f"uploads?{urlencode({'name': name})}", content, f"{key}-{index}")["id"]
            for index, (name, content) in enumerate(files.items())
        ]


if __name__ == "__main__":
    Sender(*sys.argv[1:]).run()
