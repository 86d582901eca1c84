// Turns terminal output into runs of text with CSS classes. Only colours and emphasis are kept.

/* eslint-disable no-control-regex -- Control characters are the subject here. */

const SEQUENCE = new RegExp(
  [
    // A control sequence. It sets the style if it ends in "m".
    /(?:\x1b\[|\x9b)(?<parameters>[0-?]*)(?<command>[ -/]*[@-~]?)/,
    // A title, link or other string. It ends with its line at the latest, so that a broken one cannot hide the log.
    /(?<opener>\x1b[\]PX^_]|[\x90\x98\x9d-\x9f])[^\x07\x1b\x9c\n]*/,
    // Any other escape, including the one that ends a string.
    /\x1b[ -/]*[0-~]?/,
    /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);
const UNFINISHED = /^(?:(?:\x1b\[|\x9b)[0-?]*|\x1b)[ -/]*$/;

const NAMES = ["black", "red", "green", "yellow", "blue", "magenta", "cyan", "white"];
/** The 16 colours of VGA, to find the nearest. The theme decides how they look. */
const PALETTE = "000 a00 0a0 a50 00a a0a 0aa aaa 555 f55 5f5 ff5 55f f5f 5ff fff"
  .split(" ")
  .map((colour) => [...colour].map((digit) => parseInt(digit, 16) * 17));
/** Each emphasis, with the codes that turn it on and off. @type {[string, number, number][]} */
const EMPHASES = [["bold", 1, 22], ["dim", 2, 22], ["italic", 3, 23], ["underline", 4, 24], ["inverse", 7, 27], ["strike", 9, 29]];

/** @typedef {{text: string, classes: string}} Run */

/** @param {number[]} rgb */
function nearest(rgb) {
  const distances = PALETTE.map((colour) => Math.hypot(...colour.map((level, channel) => level - rgb[channel])));
  return distances.indexOf(Math.min(...distances));
}

/**
 * The nearest of the 16 colours to `5, index` or `2, red, green, blue`, or -1 if that is no colour.
 * @param {number[]} parameters
 */
function extendedColour([mode, ...values]) {
  if (values.some((value) => value > 255)) return -1;
  if (mode === 2 && values.length >= 3) return nearest(values.slice(-3));
  if (mode !== 5 || values.length === 0) return -1;
  const [index] = values;
  if (index < 16) return index;
  if (index >= 232) return nearest(Array(3).fill(8 + (index - 232) * 10));
  return nearest([36, 6, 1].map((unit) => Math.floor((index - 16) / unit) % 6).map((step) => step && 55 + step * 40));
}

/** Reads one stream. The style and an unfinished sequence carry over from chunk to chunk. */
export class AnsiDecoder {
  #unfinished = "";
  /** The class for each aspect of the style. @type {Map<string, string>} */
  #style = new Map();

  /** @param {string} chunk */
  decode(chunk) {
    const input = this.#unfinished + chunk;
    this.#unfinished = "";
    /** @type {Run[]} */
    const runs = [];
    let position = 0;
    const emit = (/** @type {string} */ text) => {
      if (!text) return;
      const [last, classes] = [runs.at(-1), [...this.#style.values()].sort().join(" ")];
      if (last?.classes === classes) last.text += text;
      else runs.push({ text, classes });
    };
    for (const { 0: sequence, index, groups: { parameters, command, opener } = {} } of input.matchAll(SEQUENCE)) {
      emit(input.slice(position, index));
      position = index + sequence.length;
      if (command === "m" && /^[\d;:]*$/.test(parameters)) this.#select(parameters);
      if (position === input.length) this.#unfinished = opener ?? (UNFINISHED.test(sequence) ? sequence : "");
    }
    emit(input.slice(position));
    return runs;
  }

  /** @param {string} parameters Of a Select Graphic Rendition sequence. */
  #select(parameters) {
    const list = parameters.split(";");
    for (let at = 0; at < list.length; at++) {
      const [code, ...details] = list[at].split(":").map(Number);
      if (code === 0) this.#style.clear();
      else if (code === 38 || code === 48 || code === 58) {
        if (details.length === 0) {
          const length = Number(list[at + 1]) === 2 ? 4 : 2;
          details.push(...list.slice(at + 1, at + 1 + length).map(Number));
          at += length;
        }
        // 58 colours the underline.
        if (code !== 58) this.#colour(code === 38 ? "fg" : "bg", extendedColour(details));
      } else if (code === 39 || code === 49) this.#style.delete(code === 39 ? "fg" : "bg");
      else if (code >= 30 && code <= 47) this.#colour(code < 40 ? "fg" : "bg", code % 10);
      else if (code >= 90 && code <= 107 && code % 10 < 8) this.#colour(code < 100 ? "fg" : "bg", 8 + (code % 10));
      else this.#emphasise(code === 4 && details[0] === 0 ? 24 : code);
    }
  }

  /**
   * @param {"fg" | "bg"} layer
   * @param {number} index
   */
  #colour(layer, index) {
    if (index >= 0) this.#style.set(layer, `ansi-${layer}-${index < 8 ? "" : "bright-"}${NAMES[index % 8]}`);
  }

  /** @param {number} code */
  #emphasise(code) {
    for (const [name, on, off] of EMPHASES) {
      if (code === on) this.#style.set(name, `ansi-${name}`);
      if (code === off) this.#style.delete(name);
    }
  }
}
