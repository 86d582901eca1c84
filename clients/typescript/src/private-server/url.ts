// Recognises the URLs of databases.

/** SQLAlchemy's URLs also name a driver. */
export function isPostgresUrl(url: string): boolean {
  return /^postgres(ql)?(\+\w+)?:/.test(url);
}

export function isDatabaseUrl(url: string): boolean {
  return /^(sqlite|file):/.test(url) || isPostgresUrl(url);
}

/** Names a client's ledger in a message. A database's URL may hold a password. */
export function describeUrl(url: string): string {
  return isDatabaseUrl(url) ? `a ${url.slice(0, url.indexOf(":") + 1)} URL` : url;
}

/** Names a ledger in every process. A file's path may be relative. */
export function keyOf(url: string, folder: string): string {
  return /^(sqlite|file)/.test(url) ? `${url} ${folder}` : url;
}
