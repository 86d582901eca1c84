// Chooses a client's keys.

import { ValidationError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { Cipher } from "./cipher.js";
import { parseKeys } from "./keys.js";
import { parsePointers } from "./readable.js";

/** Takes the cipher of the client's middleware, and its option `encrypt`. */
export function chooseCipher(own: Cipher | undefined, encrypt: boolean): Cipher {
  if (encrypt) return own ?? fromEnvironment();
  if (own) throw new ValidationError("encrypt: false contradicts the middleware encryption(); remove one of them");
  return new Cipher();
}

/** As on the command line, either variable requires keys even if it is empty, so that a slip cannot store plain text. */
function fromEnvironment(): Cipher {
  const { ACTA_ENCRYPTION_KEYS: keys, ACTA_ENCRYPTION_READABLE: readable } = process.env;
  if (keys === undefined && readable === undefined) return new Cipher([], [], true);
  const pointers = (readable ?? "").split(",").map((pointer) => pointer.trim());
  try {
    return new Cipher(parseKeys(keys), parsePointers(pointers.filter(Boolean)));
  } catch (error) {
    throw new ValidationError(
      `cannot encrypt with ACTA_ENCRYPTION_KEYS and ACTA_ENCRYPTION_READABLE: ${messageOf(error)}. ` +
        "For plain text, unset both or give the client encrypt: false",
    );
  }
}
