// Shows the server's UTC times in the browser's time zone.

/** British English has names for Europe's zones, and gives an offset for most others. */
const FORMAT = new Intl.DateTimeFormat("en-GB", {
  year: "numeric",
  month: "2-digit",
  day: "2-digit",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
  timeZoneName: "short",
});

/** @param {Date} date */
function local(date) {
  const parts = Object.fromEntries(FORMAT.formatToParts(date).map(({ type, value }) => [type, value]));
  return `${parts.year}-${parts.month}-${parts.day} ${parts.hour}:${parts.minute}:${parts.second} ${parts.timeZoneName}`;
}

/**
 * A relative time gets both forms as its title. One with `data-absolute` becomes local, with UTC as its title.
 * @param {ParentNode} page
 */
export function localiseTimes(page) {
  for (const time of page.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    if (Number.isNaN(date.getTime())) continue;
    const [here, utc] = [local(date), `${date.toISOString().slice(0, -5).replace("T", " ")} UTC`];
    const isAbsolute = time.hasAttribute("data-absolute");
    if (isAbsolute) time.textContent = here;
    time.title = isAbsolute || here === utc ? utc : `${here}\n${utc}`;
  }
}
