// Numbers and times, for people.

export const none = "–";

export function count(n) {
  return n.toLocaleString("en-US");
}

export function countOf(n, noun) {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

// round keeps one decimal of a small number, and none of a large one.
export function round(n) {
  return count(Number(n.toFixed(n < 10 ? 1 : 0)));
}

export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${round(n / 1024 ** power)} ${units[power]}`;
}

export function percent(fraction) {
  return `${Math.round(100 * fraction)} %`;
}

export function latency(seconds) {
  if (seconds < 0.0001) return "< 0.1 ms";
  return seconds < 1 ? `${round(1000 * seconds)} ms` : `${round(seconds)} s`;
}

export function duration(seconds) {
  if (seconds < 100) return `${Math.round(seconds)} s`;
  if (seconds < 100 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${count(Math.round(seconds / 86400))} days`;
}

const twoDigits = (n) => String(n).padStart(2, "0");

// Dates and times are shown in the viewer's time zone.
export function date(time) {
  const t = new Date(time);
  return `${t.getFullYear()}-${twoDigits(t.getMonth() + 1)}-${twoDigits(t.getDate())}`;
}

export function clock(time) {
  const t = new Date(time);
  return `${[t.getHours(), t.getMinutes(), t.getSeconds()].map(twoDigits).join(":")} ${zone(-t.getTimezoneOffset())}`;
}

// zone names an offset in minutes. Names such as CST are ambiguous, and 'estorajed restore -at' takes this form.
function zone(offset) {
  const minutes = Math.abs(offset);
  return offset === 0 ? "UTC" : `UTC${offset < 0 ? "-" : "+"}${twoDigits(Math.floor(minutes / 60))}:${twoDigits(minutes % 60)}`;
}

export function dateTime(time) {
  return `${date(time)} ${clock(time)}`;
}
