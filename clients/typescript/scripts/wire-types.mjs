// Generates the types of the bodies that the client uses from the server's OpenAPI description.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { startServer } from "acta-client/testing";
import openapiTS, { astToString } from "openapi-typescript";

const SOURCE = new URL("../src/", import.meta.url);
const HEADER = "// Generated from the server's /openapi.json by `npm run types`. Do not edit.\n\n";

export const TARGET = new URL("generated/schemas.ts", SOURCE);

export async function generate(url) {
  const { openapi, info, components } = await (await fetch(`${url}/openapi.json`)).json();
  const files = readdirSync(SOURCE, { recursive: true }).filter((name) => name.endsWith(".ts"));
  const source = files.map((name) => readFileSync(new URL(name, SOURCE), "utf8")).join();
  // The schemas that the source names, and those that they refer to. A set's iterator visits what is added meanwhile.
  const used = new Set(Array.from(source.matchAll(/Wire<"(\w+)">/g), (match) => match[1]));
  for (const name of used) {
    if (!components.schemas[name]) throw new Error(`the server describes no schema ${name}`);
    for (const match of JSON.stringify(components.schemas[name]).matchAll(/#\/components\/schemas\/(\w+)/g))
      used.add(match[1]);
  }
  const schemas = Object.fromEntries([...used].sort().map((name) => [name, components.schemas[name]]));
  const options = { defaultNonNullable: false, emptyObjectsUnknown: true };
  const nodes = await openapiTS({ openapi, info, components: { schemas } }, options);
  // Without comments, rewording a description on the server does not make this file stale.
  const wanted = nodes.filter((node) => node.name?.escapedText === "components");
  return HEADER + astToString(wanted, { formatOptions: { removeComments: true } });
}

if (import.meta.main) {
  const server = await startServer({ binary: process.env.ACTA_TEST_ORCHESTRATOR ?? "../../target/debug/orchestrator" });
  writeFileSync(TARGET, await generate(server.url));
  await server.stop();
}
