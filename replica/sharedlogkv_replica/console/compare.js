// The difference of two arrays.

import "./vendor-diff.js"; // defines the global `Diff`

const MAX_EDITS = 300; // beyond it, the search for the shortest difference takes too long

/** Return runs `{value, added, removed}` of the elements of two arrays. */
export function compare(before, after) {
  const common = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < common && before[head] === after[head]) head++;
  while (head + tail < common && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const [old, changed] = [before, after].map((all) => all.slice(head, all.length - tail));
  const replaced = [
    { value: old, removed: true },
    { value: changed, added: true },
  ];
  const middle = globalThis.Diff.diffArrays(old, changed, { maxEditLength: MAX_EDITS }) ?? replaced;
  const runs = [{ value: before.slice(0, head) }, ...middle, { value: before.slice(before.length - tail) }];
  return runs.filter((run) => run.value.length > 0);
}
