import type { components } from "../generated/schemas.js";

/** A body as the server's OpenAPI description has it. */
export type Wire<Name extends keyof components["schemas"]> = components["schemas"][Name];
