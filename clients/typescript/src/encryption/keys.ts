// Keys, and the cryptography of an envelope's data.

import { createCipheriv, createDecipheriv, createHmac, createSecretKey, hkdfSync, type KeyObject } from "node:crypto";
import { ValidationError } from "../model/errors.js";

const ALGORITHM = "aes-256-gcm";
const KEY_BYTES = 32;
const ID_BYTES = 8;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const ADVICE = "make one with `openssl rand -base64 32`";
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export class Key {
  /** The envelope's version and the key's id, with a dot between them. */
  readonly header: string;
  readonly #associatedData: Buffer;
  readonly #cipherKey: KeyObject;
  readonly #nonceKey: KeyObject;

  constructor(secret: Uint8Array) {
    const derived = Buffer.from(hkdfSync("sha256", secret, "", "acta.encrypted 1", 2 * KEY_BYTES + ID_BYTES));
    this.#cipherKey = createSecretKey(derived.subarray(0, KEY_BYTES));
    this.#nonceKey = createSecretKey(derived.subarray(KEY_BYTES, 2 * KEY_BYTES));
    this.header = `1.${derived.toString("hex", 2 * KEY_BYTES)}`;
    this.#associatedData = Buffer.from(this.header);
  }

  /** Equal text in one scope gives equal data, so that the ledger still recognises duplicates and repeats. */
  seal(plain: string, scope: string): string {
    const nonce = createHmac("sha256", this.#nonceKey).update(`${scope}\0${plain}`).digest().subarray(0, NONCE_BYTES);
    const cipher = createCipheriv(ALGORITHM, this.#cipherKey, nonce).setAAD(this.#associatedData);
    return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]).toString("base64");
  }

  /** Returns `undefined` unless this key has sealed exactly this data. */
  open(data: string): string | undefined {
    const bytes = fromBase64(data);
    if (!bytes || bytes.length < NONCE_BYTES + TAG_BYTES) return undefined;
    const decipher = createDecipheriv(ALGORITHM, this.#cipherKey, bytes.subarray(0, NONCE_BYTES));
    decipher.setAAD(this.#associatedData).setAuthTag(bytes.subarray(-TAG_BYTES));
    const plain = decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES));
    try {
      decipher.final();
      return UTF8.decode(plain);
    } catch {
      return undefined;
    }
  }
}

/** No message quotes the text, because a malformed key may be most of a real one. */
export function parseKeys(list: unknown): Key[] {
  const texts = typeof list === "string" ? list.match(/[^\s,]+/g) : null;
  if (!texts) throw new ValidationError(`keys must be a string with one or more keys, separated by commas; ${ADVICE}`);
  return texts.map((text, index) => {
    const secret = fromBase64(text);
    if (secret?.length === KEY_BYTES) return new Key(secret);
    throw new ValidationError(`encryption key ${index + 1} is not ${KEY_BYTES} bytes in standard base64; ${ADVICE}`);
  });
}

/** `Buffer.from` alone skips what is not base64. */
function fromBase64(text: string): Buffer | undefined {
  const bytes = Buffer.from(text, "base64");
  return bytes.toString("base64") === text ? bytes : undefined;
}
