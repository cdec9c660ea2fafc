// Checks and indents JSON (RFC 8259). `JSON.parse` would round large numbers, drop repeated members and reorder others,
// and not every browser tells the place of an error. So this works on the tokens, and keeps the text of each.

const MAX_INDENT = 40;
const TOKEN = /[ \t\n]*([{}[\]:,]|"|[^ \t\n{}[\]:,"]+|$)/y;
const IN_STRING = /["\0-\x1f]|\\(?:u[0-9a-fA-F]{4}|["\\/bfnrt])?/g;
const LITERAL = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;
const CLOSING = { "{": "}", "[": "]" };

class Broken extends Error {
  constructor(at, cause) {
    super(cause);
    this.at = at;
  }
}

function findStringEnd(text, start) {
  IN_STRING.lastIndex = start + 1;
  for (;;) {
    const { 0: found = "\n", index } = IN_STRING.exec(text) ?? {};
    if (found === '"') return index + 1;
    if (found === "\n") throw new Broken(start, "the string has no closing quote");
    if (found === "\\") throw new Broken(index, "this escape does not exist; write a backslash as \\\\");
    if (found.length === 1) throw new Broken(index, "a tab or a control character in a string needs an escape");
  }
}

function describeSurprise(token, expected) {
  if (token === "") return `the text ends, but ${expected} is missing`;
  if (/^(\/[/*]|#)/.test(token)) return "JSON has no comments";
  if (/^['“”„]/.test(token)) return 'a string needs straight double quotes (")';
  return `expected ${expected}, but found ${token.slice(0, 30)}`;
}

/** Call `visit(token, depth)` for each token. Return `{at, cause}` of the first repeated member, or null. */
function walk(text, visit) {
  const open = []; // `{closing, names}` of each array and object around the token
  let [token, at, end, repeated] = ["", 0, 0, null];
  const read = () => {
    TOKEN.lastIndex = end;
    at = TOKEN.exec(text)[1].length;
    [at, end] = [TOKEN.lastIndex - at, TOKEN.lastIndex];
    if (text[at] === '"') end = findStringEnd(text, at);
    token = text.slice(at, end);
  };
  const take = (isRight, expected) => {
    if (!isRight) throw new Broken(at, describeSurprise(token, expected));
    visit(token, open.length);
    read();
  };

  for (read(); ;) {
    const names = open.at(-1)?.names;
    if (names) {
      if (names.has(token)) repeated ??= { at, cause: `the member ${token} appears twice` };
      names.add(token);
      take(token[0] === '"', "a name in double quotes");
      take(token === ":", "a colon");
    }
    const closing = Object.hasOwn(CLOSING, token) && CLOSING[token];
    take(closing || token[0] === '"' || LITERAL.test(token), "a value");
    if (closing) open.push({ closing, names: closing === "}" && new Set() });
    if (closing && token !== closing) continue;
    while (token === open.at(-1)?.closing) take(open.pop());
    if (open.length === 0) break;
    const commaAt = at;
    take(token === ",", `a comma or ${open.at(-1).closing}`);
    if (token === open.at(-1).closing) throw new Broken(commaAt, `no comma may stand before ${token}`);
  }
  take(token === "", "the end");
  return repeated;
}

/** Return `{at, cause, isBroken}` of the first fault of a text without carriage returns; null if it has none. */
export function check(text) {
  try {
    return walk(text, () => {});
  } catch (error) {
    if (!(error instanceof Broken)) throw error;
    return { at: error.at, cause: error.message, isBroken: true };
  }
}

/** Return valid JSON with a line for each value; only white space changes. It stops after `limit` characters. */
export function format(text, limit) {
  let [result, last] = ["", ""];
  walk(text, (token, depth) => {
    if (result.length > limit) return;
    const [opens, closes] = [last === "{" || last === "[", token === "}" || token === "]"];
    if (opens !== closes || last === ",") result += `\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`;
    result += token === ":" ? ": " : token;
    last = token;
  });
  return result;
}
