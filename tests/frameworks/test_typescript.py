import json
import os
import shutil
from pathlib import Path

import pytest
from project import Project, command_with

from support import BINARY, REPOSITORY, TIMEOUT
from support.postgres import sql

# It goes on for a while after the test has sent SIGTERM, and has then created the file.
SLOW = """
import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

worker.handle("slow", async () => {
  while (!existsSync(`${process.env.HOME}/terminated`)) await setTimeout(20);
  await setTimeout(1000);
});
"""

WORK = """
import { worker } from "./jobs.ts";
await worker.run({ untilIdle: true });
"""

FAILING = """
import "./monitoring.ts";
import { worker } from "./jobs.ts";

worker.handle("failing", () => {
  throw new RangeError("no such order");
});
await worker.run({ untilIdle: true });
"""

KYSELY = """
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.ACTA_URL, allowExitOnIdle: true });
export const db = new Kysely<{ orders: { id: number } }>({ dialect: new PostgresDialect({ pool }) });
"""

PRISMA = """
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "./generated/client.ts";

const adapter = new PrismaPg({ connectionString: process.env.ACTA_URL, allowExitOnIdle: true });
export const prisma = new PrismaClient({ adapter });
"""

PRISMA_SCHEMA = """
generator client {
  provider            = "prisma-client"
  output              = "./generated"
  importFileExtension = "ts"
}

datasource db {
  provider = "postgresql"
}

model Order {
  id Int @id

  @@map("orders")
}
"""

PLACE = """
import assert from "node:assert/strict";
import { place } from "./RECIPE.ts";

await place(1);
await assert.rejects(place(1), /unique/i);
await place(2);
"""

# Each has `inTransaction`, whose function gets a `connection` and a way to insert an order.
TRANSACTIONS = {
    "with-kysely": """
import { CompiledQuery } from "kysely";
import { db } from "./db.ts";

const inTransaction = (work: Work) =>
  db.transaction().execute((tx) =>
    work(
      { dialect: "postgres", query: (sql, values) => tx.executeQuery(CompiledQuery.raw(sql, values)) },
      (id) => tx.insertInto("orders").values({ id }).execute(),
    ),
  );
""",
    "with-prisma": """
import { prisma } from "./db.ts";

const inTransaction = (work: Work) =>
  prisma.$transaction((tx) =>
    work(
      { dialect: "postgres", query: (sql, values) => tx.$queryRawUnsafe(sql, ...values) },
      (id) => tx.order.create({ data: { id } }),
    ),
  );
""",
}

STEPS = """
import assert from "node:assert/strict";
import type { QueryFunction } from "acta-client";
import { client } from "./jobs.ts";

type Work = (connection: QueryFunction, insert: (id: number) => Promise<unknown>) => Promise<unknown>;

const added = await client.queue("plain/steps").enqueue(null, { maxAttempts: 2, backoff: "none" });
const worker = client.worker("plain/steps").handle(async (job) => {
  const isolated = await inTransaction(async (connection) => {
    await connection.query("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", []);
    return job.step("isolated", () => job.fence, { connection });
  });
  assert.equal(isolated, 1);
  const order = await inTransaction(async (connection, insert) => {
    await assert.rejects(job.step("failing", () => insert(9).then(() => assert.fail("no")), { connection }), /no/);
    return job.step("order", () => insert(2 + job.fence).then(() => 2 + job.fence), { connection });
  });
  if (job.fence === 1) throw new Error("once more");
  return order;
});
await worker.run({ untilIdle: true });
assert.equal(await client.result(added), 3);
"""

NEXT_TSCONFIG = {"compilerOptions": {"strict": True, "moduleResolution": "bundler", "paths": {"@/*": ["./*"]}}}


def install(project: Project, *, links: bool = True) -> None:
    """The frameworks, and Acta's packages as npm lays them out. The client has to find its binary there."""
    assert "ACTA_TEST_FRAMEWORKS" in os.environ, "run ./test long frameworks"
    frameworks, modules = Path(os.environ["ACTA_TEST_FRAMEWORKS"]), project.folder / "node_modules"
    if links:
        modules.mkdir()
        for package in frameworks.iterdir():
            (modules / package.name).symlink_to(package)
    else:
        shutil.copytree(frameworks, modules, symlinks=True)

    client = REPOSITORY / "clients/typescript"
    shutil.copytree(client / "dist", modules / "acta-client/dist")
    shutil.copy(client / "package.json", modules / "acta-client")

    version = json.loads((client / "package.json").read_text())["version"]
    platform = "acta-orchestrator-linux-" + {"x86_64": "x64", "aarch64": "arm64"}[os.uname().machine]
    launcher = {"name": "acta-orchestrator", "main": "index.cjs", "optionalDependencies": {platform: version}}
    for manifest in (launcher, {"name": platform}):
        project.append(f"node_modules/{manifest['name']}/package.json", json.dumps(manifest | {"version": version}))
    shutil.copy(REPOSITORY / "packaging/npm/index.cjs", modules / "acta-orchestrator")
    (os.symlink if links else shutil.copy)(BINARY, modules / platform / "orchestrator")
    del project.env["ACTA_ORCHESTRATOR"]

    project.append("package.json", '{"type": "module"}')
    project.copy("jobs.ts")


def check_types(project: Project, *sources: str) -> None:
    options = "--noEmit --allowImportingTsExtensions --strict --skipLibCheck --types node"
    project.run(f"tsc {options} --module nodenext --target es2026 {' '.join(sources)}")


def check_web_server(project: Project, command: str) -> None:
    """It runs a request's job, and lets a running job finish after SIGTERM."""
    project.boot(command)
    assert project.post("/orders/1").json()["created"]
    project.check_shipped(1)
    assert project.private_servers() == 1
    project.check_stream()

    job_id = project.add("slow")
    project.wait_for(job_id, "claimed")
    project.terminate()
    project.append("terminated", "")
    project.check_nothing_is_left()
    assert project.job(job_id)["status"] == "succeeded"


def check_transactions(project: Project, recipe: str) -> None:
    """The first order also creates the ledger."""
    project.copy(f"{recipe}.ts")
    project.append("place.ts", PLACE.replace("RECIPE", recipe))
    project.append("work.ts", WORK)
    project.append("steps.ts", TRANSACTIONS[recipe] + STEPS)
    check_types(project, "place.ts", "work.ts", "steps.ts")
    project.run("node place.ts")
    assert sql(project.database, "SELECT id FROM orders ORDER BY id") == ["1", "2"]
    project.run("node work.ts")
    project.check_shipped(1, 2)
    project.run("node steps.ts")
    assert sql(project.database, "SELECT id FROM orders ORDER BY id") == ["1", "2", "3"]
    project.check_nothing_is_left()


def test_express_runs_its_jobs(project: Project) -> None:
    install(project)
    project.copy("server.ts")
    project.append("jobs.ts", SLOW)
    check_types(project, "server.ts")
    check_web_server(project, "node server.ts")
    assert project.processes[-1].wait(TIMEOUT) == 0


@pytest.mark.parametrize("is_standalone", [False, True], ids=["start", "standalone"])
def test_next_runs_its_jobs(project: Project, is_standalone: bool) -> None:
    # Its bundler refuses links that leave the project.
    install(project, links=False)
    project.copy("app/orders/[id]/route.ts", "app/events/[job]/route.ts", "instrumentation.ts")
    project.append("jobs.ts", SLOW)
    project.append("tsconfig.json", json.dumps(NEXT_TSCONFIG))
    project.env |= {"NEXT_TELEMETRY_DISABLED": "1", "HOSTNAME": "127.0.0.1"}
    if is_standalone:
        project.copy("next.config.ts")
    project.run(command_with("next build"))
    assert sql(project.database, "SELECT to_regnamespace('acta') IS NULL") == ["t"], "the build has used the ledger"

    command = command_with("next start")
    if is_standalone:
        shutil.rmtree(project.folder / "node_modules")
        check_web_server(project, command.replace("next start", "node .next/standalone/server.js"))
    else:
        check_web_server(project, f"{command} --hostname 127.0.0.1")


def test_kysely_commits_a_job_and_a_step_with_their_orders(project: Project) -> None:
    install(project)
    project.append("db.ts", KYSELY)
    check_transactions(project, "with-kysely")


def test_prisma_commits_a_job_and_a_step_with_their_orders(project: Project) -> None:
    install(project)
    project.append("db.ts", PRISMA)
    project.append("schema.prisma", PRISMA_SCHEMA)
    project.env["ACTA_URL"] += "&schema=public"
    # Otherwise it would download the engine of its migrations, which `generate` does not use.
    project.run("CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/false prisma generate")
    check_transactions(project, "with-prisma")


def test_a_serverless_function_enqueues_without_the_binary(project: Project) -> None:
    install(project)
    project.copy("function.ts")
    project.append("invoke.ts", 'import { place } from "./function.ts"; await place(1); process.exit();')
    project.append("work.ts", WORK)
    check_types(project, "invoke.ts", "work.ts")
    project.run("node work.ts")
    project.run("ACTA_ORCHESTRATOR=/missing node invoke.ts")
    project.run("node work.ts")
    project.check_shipped(1)


def test_sentry_gets_a_final_failure(project: Project, sentry_events: list[dict]) -> None:
    install(project)
    project.copy("monitoring.ts")
    project.append("work.ts", FAILING)
    check_types(project, "work.ts")
    project.run(f"{BINARY} migrate")
    job_id = project.add("failing")
    project.run("node work.ts")

    assert project.wait_for(job_id, "failed")["attempts"] == 2
    (event,) = sentry_events
    assert event["exception"]["values"][-1]["type"] == "RangeError"
    assert job_id in json.dumps(event["extra"])
