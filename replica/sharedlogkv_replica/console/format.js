// Numbers as text.

const withDigits = (number, digits) => number.toLocaleString("en", { maximumFractionDigits: digits });

export const formatNumber = (number) => withDigits(number, number < 10 ? 1 : 0);
export const formatCount = (count, one, many = `${one}s`) => `${formatNumber(count)} ${count === 1 ? one : many}`;
export const formatTime = (time) => new Date(time).toLocaleTimeString("en-GB");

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
