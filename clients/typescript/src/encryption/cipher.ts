// Puts values into the envelope that all clients share, and takes them out. docs/reference/encryption.md describes it.

import { ActaError, DecryptionError } from "../model/errors.js";
import { checkSize, decode, encode, isRecord } from "../model/json.js";
import { orElse } from "../model/thrown.js";
import { brand } from "../runtime/copies.js";
import type { Key } from "./keys.js";
import { hasTrueCopies, MEMBER, type Path, pick } from "./readable.js";

const SEALED = /^((\d+)\.([\da-f]{16}))\.([^.]*)$/;

export function isEnvelope(value: unknown): value is Record<string, unknown> {
  return isRecord(value) && Object.hasOwn(value, MEMBER);
}

/** Every client has one. Without keys it encrypts nothing, but still recognises an envelope. `what` is for errors. */
export class Cipher {
  constructor(
    private readonly keys: readonly Key[] = [],
    private readonly readable: readonly Path[] = [],
    /** Whether it lacks keys only because the environment had none. */
    private readonly isDefault = false,
  ) {}

  get hasKeys(): boolean {
    return this.keys.length > 0;
  }

  /** An application may load its `.env` file after the import that creates its client. */
  refuseLateKeys(): void {
    if (!this.isDefault || process.env.ACTA_ENCRYPTION_KEYS === undefined) return;
    throw new ActaError(
      "ACTA_ENCRYPTION_KEYS was set after this client was created, so it would store plain text; " +
        "set the variable first, or give the client encrypt: false",
    );
  }

  encryptPayload(what: string, json: string): string {
    this.refuseLateKeys();
    return this.encrypt(what, json, "", this.readable);
  }

  /** Turns a value's JSON into its envelope's. Equal values look equal only within one `scope`. */
  encrypt(what: string, json: string, scope: string, readable: readonly Path[] = []): string {
    const [key] = this.keys;
    if (!key) return json;
    const given = readable.length > 0 || json.includes(MEMBER) ? decode(json) : undefined;
    const { plain, value } = isEnvelope(given) ? this.#open(what, given) : { plain: json, value: given };
    const copies = pick(value, readable);
    const members = copies ? `,${encode(what, copies).slice(1, -1)}` : "";
    const envelope = `{"${MEMBER}":"${key.header}.${key.seal(plain, scope)}"${members}}`;
    return checkSize(what, envelope, "after encryption, which adds a third");
  }

  /** Anything but an envelope passes unchanged. Throws `DecryptionError`. */
  decrypt(what: string, stored: unknown): unknown {
    return isEnvelope(stored) ? this.#open(what, stored).value : stored;
  }

  /** Leaves an envelope that it cannot open, so that the rest of a job can still be read. */
  tryDecrypt(stored: unknown): unknown {
    return isEnvelope(stored) ? orElse(() => this.#open("the value", stored).value, stored) : stored;
  }

  #open(what: string, envelope: Record<string, unknown>): { plain: string; value: unknown } {
    const damaged = (why: string) => new DecryptionError(`${what} cannot be decrypted: ${why}`, "damaged");
    const sealed = envelope[MEMBER];
    const parts = typeof sealed === "string" ? SEALED.exec(sealed) : null;
    if (!parts) throw damaged("its envelope is malformed");
    const [, header, version, keyId, data = ""] = parts;
    const key = this.keys.find((each) => each.header === header);
    if (!key) {
      const fix =
        version === "1"
          ? "which this client lacks; add it to encryption({ keys }) in the client's middleware, or without that to ACTA_ENCRYPTION_KEYS"
          : "in a format that this client does not know; upgrade acta-client";
      throw new DecryptionError(`${what} is encrypted with the key ${keyId}, ${fix}`, "missing-key");
    }

    const plain = key.open(data);
    if (plain === undefined) throw damaged("it has been damaged or tampered with");
    // The parser's own message quotes the text.
    const value = orElse(() => decode(plain), undefined);
    if (value === undefined) throw damaged("it does not hold JSON");
    if (!hasTrueCopies(envelope, value)) throw damaged("a readable field differs from the encrypted value");
    return { plain, value };
  }
}

brand({ Cipher });
