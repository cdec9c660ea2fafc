// Checks and indents YAML. It builds no values, so aliases are not expanded, any tag is fine, and numbers stay exact.

import * as yaml from "./vendor-js-yaml.js";

const { ALIAS, DOCUMENT, MAPPING, POP, SCALAR } = yaml.EVENT_ID;

/** Return the first alias without an anchor, or else the first key that its mapping has already. */
function checkNames(text, events) {
  const open = []; // `{keys, count}` of each node around the event
  let [anchors, repeated] = [new Set(), null];
  for (const event of events) {
    if (event.type === POP) {
      open.pop();
      continue;
    }
    if (event.type === DOCUMENT) anchors = new Set();
    const anchor = event.anchorStart >= 0 && text.slice(event.anchorStart, event.anchorEnd);
    if (event.type === ALIAS && !anchors.has(anchor)) {
      return { at: event.anchorStart, cause: `no anchor &${anchor} comes before this alias`, isBroken: true };
    }
    anchors.add(anchor);
    const parent = open.at(-1);
    if (parent?.keys && parent.count++ % 2 === 0 && event.type === SCALAR) {
      const key = yaml.getScalarValue(text, event);
      if (parent.keys.has(key) && key !== "<<")
        repeated ??= { at: event.valueStart, cause: `the key ${key} appears twice` };
      parent.keys.add(key);
    }
    if (event.type !== SCALAR && event.type !== ALIAS)
      open.push({ keys: event.type === MAPPING && new Set(), count: 0 });
  }
  return repeated;
}

/** Return `{at, cause, isBroken}` of the first fault of a text; null if it has none. */
export function check(text) {
  try {
    return checkNames(text, yaml.parseEvents(text, {}));
  } catch (error) {
    if (!(error instanceof yaml.YAMLException)) throw error;
    return { at: error.mark?.position ?? 0, cause: error.reason, isBroken: true };
  }
}

/** Return valid YAML with a line for each entry and even indentation, without its comments. */
export function format(text) {
  const schema = yaml.CORE_SCHEMA;
  const documents = yaml.eventsToAst(yaml.parseEvents(text, {}), { source: text, schema });
  yaml.visit(documents, (node) => {
    if (node.kind === "mapping" || node.kind === "sequence") node.style = yaml.COLLECTION_STYLE.BLOCK;
  });
  return yaml.present(documents, { schema, lineWidth: -1 }).replace(/\n$/, "");
}
