// Numbers, sizes and times as text, and back. Units are those of the command line.

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const DURATIONS = { d: 86_400, h: 3600, m: 60, s: 1 };

const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const twoDigits = (number) => String(number).padStart(2, "0");

export const count = (number) => number.toLocaleString("en");
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const rate = (number) => (number < 0.05 ? "0" : short.format(number).replace("K", "k"));
export const percent = (share) => `${digits.format(100 * share)}%`;

export function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(Math.max(Number(bytes), 1)) / 10), SIZES.length - 1);
  const amount = Number(bytes) / 1024 ** power;
  return `${amount < 100 ? digits.format(amount) : Math.round(amount)} ${SIZES[power]}`;
}

// Returns a size without rounding, such as `256MiB`.
export function exactSize(bytes) {
  const power = SIZES.findLastIndex((_, power) => bytes % 1024 ** power === 0);
  return `${bytes / 1024 ** power}${SIZES[power]}`;
}

// As on the command line and in Redis, `2gb` is `2GiB`.
export function parseSize(text) {
  const [, amount, letter] = /^(\d+) ?(?:([KMGTP])i?)?B?$/i.exec(text.trim()) ?? [];
  if (!amount) throw new Error(`"${text}" is not a size: write a whole number and a unit, such as 512MiB or 2GiB`);
  return amount * 1024 ** (letter ? "KMGTP".indexOf(letter.toUpperCase()) + 1 : 0);
}

export function latency(micros) {
  if (micros < 1000) return `${digits.format(micros)} µs`;
  return micros < 1e6 ? `${digits.format(micros / 1e3)} ms` : `${digits.format(micros / 1e6)} s`;
}

// Returns a duration without rounding, such as `36h`.
export function exactDuration(seconds) {
  const [unit, length] = Object.entries(DURATIONS).find(([, length]) => seconds % length === 0);
  return `${seconds / length}${unit}`;
}

export function parseDuration(text) {
  const [, amount, unit] = /^(\d+) ?([dhms])$/.exec(text.trim()) ?? [];
  if (!amount) throw new Error(`"${text}" is not a duration: write it like 12h or 7d`);
  return amount * DURATIONS[unit];
}

export function duration(seconds) {
  const [unit, length] = Object.entries(DURATIONS).find(([, length]) => seconds >= 2 * length) ?? ["s", 1];
  return `${Math.round(seconds / length)} ${unit === "m" ? "min" : unit}`;
}

export function relative(time) {
  const seconds = (Date.now() - new Date(time)) / 1000;
  if (Math.abs(seconds) < 2) return "just now";
  return seconds > 0 ? `${duration(seconds)} ago` : `in ${duration(-seconds)}`;
}

// Returns the time of day in the browser's zone, such as `14:05:09`.
export function clock(time) {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(":");
}

// Returns date and time in the browser's zone, such as `2026-12-31 14:05:09`.
export function moment(time) {
  const date = new Date(time);
  return `${date.getFullYear()}-${twoDigits(date.getMonth() + 1)}-${twoDigits(date.getDate())} ${clock(date)}`;
}

// Turns `CREATING` or `create-cluster` into words.
export const words = (name) => name[0].toUpperCase() + name.slice(1).toLowerCase().replace(/[-_]/g, " ");

export const zoneName = (zone) => (/^zone/i.test(zone) ? zone : `zone ${zone}`);

export const withLocalTimes = (text) => text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => moment(time));

// Fits a message of the API to a page: without the pointer to its field, and with a capital unless it begins with a name or a command.
export const sentence = (text) => withLocalTimes(text).replace(/^\/[\w/]+: /, "Expected: ").replace(/^(?!tenure )[a-z]+(?=[ ,])/, words);

// Shows control characters, and those that reorder text, as the escapes of redis-cli. Keeps line breaks if asked to.
export function printable(text, keepsLines = false) {
  const escape = (letter) => (keepsLines && "\n\t".includes(letter) ? letter : Array.from(new TextEncoder().encode(letter), escapedByte).join(""));
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, escape);
}

export const escapedByte = (byte) => ({ 9: "\\t", 10: "\\n", 13: "\\r" })[byte] ?? `\\x${byte.toString(16).padStart(2, "0")}`;

// Returns a line for a shell. Leaves out words that are `false` or `undefined`.
export function shell(...all) {
  const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return all.flat().filter((word) => word !== false && word !== undefined).map((word) => quoted(String(word))).join(" ");
}
