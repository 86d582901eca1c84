import { isIPv6 } from "node:net";
import { ValidationError } from "../../model/errors.js";

export interface ProbeAddress {
  host: string;
  port: number;
}

export function checkAddress(value: unknown): ProbeAddress {
  const [, ipv6, name, digits] = (typeof value === "string" && /^(?:\[(.+)\]|([\w.-]+)):(\d{1,5})$/.exec(value)) || [];
  const host = ipv6 && isIPv6(ipv6) ? ipv6 : name;
  const port = Number(digits);
  if (host && port >= 1 && port <= 65535) return { host, port };
  throw new ValidationError("health must be HOST:PORT, such as 0.0.0.0:8080 or [::]:8080");
}
