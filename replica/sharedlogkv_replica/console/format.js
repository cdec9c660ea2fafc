// Numbers and times as text.

const withDigits = (number, digits) => number.toLocaleString("en", { maximumFractionDigits: digits });

export const formatNumber = (number) => withDigits(number, number < 10 ? 1 : 0);
export const formatCount = (count, one, many = `${one}s`) => `${formatNumber(count)} ${count === 1 ? one : many}`;

export function formatBytes(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${formatNumber(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function formatSeconds(seconds) {
  if (seconds < 1) return `${withDigits(seconds * 1000, 0)} ms`;
  if (seconds < 120) return `${formatNumber(seconds)} s`;
  if (seconds < 7200) return `${formatNumber(seconds / 60)} min`;
  return seconds < 172_800 ? `${formatNumber(seconds / 3600)} h` : `${formatNumber(seconds / 86_400)} days`;
}

const UNITS = Object.entries({ d: 86_400, h: 3600, min: 60, s: 1 });

/** Return whole seconds in their largest `units`, such as "4 min 59 s". */
export function formatDuration(seconds, units = 2) {
  const [name, size] = UNITS.find(([, size]) => size <= seconds) ?? UNITS.at(-1);
  const rest = units > 1 && seconds % size >= size / 60 ? ` ${formatDuration(seconds % size, units - 1)}` : "";
  return `${Math.floor(seconds / size)} ${name}${rest}`;
}

/** The browser's clock may be a little behind the store's. */
export function formatAge(milliseconds) {
  const duration = formatDuration(Math.floor(Math.abs(milliseconds) / 1000), 1);
  if (milliseconds < -60_000) return `in ${duration}`;
  return milliseconds < 5000 ? "just now" : `${duration} ago`;
}

/** Return the local time in a form that `slkv` accepts. It has the day unless that is the day of `now`. */
export function formatMoment(date, now) {
  const toLocal = (each) => new Date(each - each.getTimezoneOffset() * 60_000).toISOString().split(/[T.]/);
  const [day, time] = toLocal(date);
  return day === toLocal(new Date(now))[0] ? time : `${day} ${time}`;
}
