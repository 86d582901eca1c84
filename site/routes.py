"""A page for each group of routes and one for their schemas, from a server's OpenAPI document."""

import json
import subprocess
from contextlib import closing
from tempfile import TemporaryDirectory
from typing import Any
from urllib.request import ProxyHandler, build_opener

from support import ENVIRONMENT, Server

Node = dict[str, Any]


def read_document() -> Node:
    options = {"env": ENVIRONMENT, "stderr": subprocess.DEVNULL}
    with TemporaryDirectory() as root, closing(Server(root, "--test-clock", **options)) as server:
        document: Node = json.load(build_opener(ProxyHandler({})).open(f"{server.url}/openapi.json"))
        return document


def alternatives(schema: Node) -> list[Node]:
    return [*schema.get("oneOf", []), *schema.get("anyOf", [])]


def type_of(schema: Node) -> str:
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](schemas.md#{name.lower()})"
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"])
    if "items" in schema:
        return f"list of {type_of(schema['items'])}"
    if "allOf" in schema:
        return " and ".join(map(type_of, schema["allOf"]))
    if "properties" in schema:
        return "{ " + ", ".join(f"`{name}`: {type_of(field)}" for name, field in schema["properties"].items()) + " }"
    if alternatives(schema):
        return " or ".join(map(type_of, alternatives(schema)))
    kind = schema.get("type", "any JSON")
    return kind if isinstance(kind, str) else " or ".join(kind)


def row(name: str, schema: Node, is_required: bool) -> str:
    # An optional field has its description on the alternative that is not null.
    meaning = " ".join(part.get("description", "") for part in [schema, *alternatives(schema)])
    cells = [name, type_of(schema), f"**Required.** {meaning}" if is_required else meaning]
    return "| " + " | ".join(" ".join(cell.split()).replace("|", r"\|") for cell in cells) + " |"


def table(title: str, rows: list[str]) -> str:
    return "\n".join([f"| {title} | Type | Meaning |", "| --- | --- | --- |", *rows]) if rows else ""


def describe_schema(schema: Node) -> str:
    if "allOf" in schema:
        parts = [describe_schema(part) for part in schema["allOf"]]
    elif "properties" in schema:
        required = schema.get("required", [])
        rows = [row(f"`{name}`", field, name in required) for name, field in schema["properties"].items()]
        parts = [table("Field", rows)]
    elif "$ref" in schema:
        parts = [f"It has the fields of {type_of(schema)}."]
    else:
        parts = [f"Type: {type_of(schema)}."]
    return "\n\n".join([schema.get("description", ""), *parts])


def describe_body(body: Node) -> str:
    forms = [
        type_of(content.get("schema", {})) if media_type == "application/json" else f"`{media_type}`"
        for media_type, content in body.get("content", {}).items()
    ]
    return " or ".join(forms) or body.get("description", "")


def describe_route(method: str, path: str, route: Node) -> str:
    facts = [f"- Operation: `{route['operationId']}`", f"- [Right](../http.md#rights): {route['x-right']}"]
    if "requestBody" in route:
        facts.append(f"- Request: {describe_body(route['requestBody'])}")
    for status, response in route["responses"].items():
        if status != "default":
            facts.append(f"- Response {status}: {describe_body(response)}")
    parameters = [
        row(f"`{parameter['name']}` ({parameter['in']})", parameter["schema"], parameter.get("required", False))
        for parameter in route.get("parameters", [])
    ]
    # As code, because mdBook reads braces at the end of a heading as attributes.
    heading = f"## `{method.upper()} {path}`"
    about = f"{route['summary']}. {route.get('description', '')}"
    return "\n\n".join([heading, about, "\n".join(facts), table("Parameter", parameters)])


def pages() -> dict[str, str]:
    document = read_document()
    groups: dict[str, list[str]] = {tag["name"]: [] for tag in document["tags"]}
    for path, methods in document["paths"].items():
        for method, route in methods.items():
            groups[route["tags"][0]].append(describe_route(method, path, route))
    schemas = document["components"]["schemas"]
    groups["Schemas"] = [f"## {name}\n\n{describe_schema(schema)}" for name, schema in schemas.items()]
    return {title.lower().replace(" ", "-"): "\n\n".join([f"# {title}", *parts]) for title, parts in groups.items()}
