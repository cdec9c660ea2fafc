// Recognizes JSON and YAML, finds their faults, and splits their lines for colouring.

import { useLayoutEffect, useState } from "./view.js";

const TYPING_MS = 250;
const SNIFFED_CHARACTERS = 4096;
const CAUSE_CHARACTERS = 160;

const STRING = String.raw`"(?:[^"\\]|\\.)*"?`;
const LITERAL = String.raw`true|false|null|-?\d[\d.eE+-]*`;

// Each group of `tokens` is a class of theme.css. A parser is loaded when a value needs it, and a value of
// `maxCharacters` takes it some tenths of a second.
const JSON_LANGUAGE = {
  name: "JSON",
  load: () => import("./json.js"),
  maxCharacters: 2 << 20,
  tokens: new RegExp(String.raw`(?<key>${STRING}(?<=")(?=\s*:))|(?<string>${STRING})|(?<literal>${LITERAL})`, "g"),
  keepsAll: true,
};
const YAML_LANGUAGE = {
  name: "YAML",
  load: () => import("./yaml.js"),
  maxCharacters: 128 << 10,
  tokens: new RegExp(
    [
      String.raw`(?<comment>(?<!\S)#.*)`,
      String.raw`(?<key>(?=[\w"'./$<])(?<=^[ -]*|[{,] ?)(?:"[^"]*"|'[^']*'|[^:#{}[\],]+)(?=:(?!\S)))`,
      String.raw`(?<string>(?<![^\s[{,])(?:${STRING}|'[^']*'?))`,
      String.raw`(?<literal>(?<=[:,-] |\[)(?:${LITERAL})(?=$|[,\]}]| +#))`,
    ].join("|"),
    "g",
  ),
};

/** Return the language of a value, by the extension of its key or else by its beginning; null if it has none. */
export function detectLanguage(key, text) {
  const head = text.slice(0, SNIFFED_CHARACTERS).trimStart();
  if (head === "") return null;
  if (/\.json$/i.test(key)) return JSON_LANGUAGE;
  if (/\.ya?ml$/i.test(key)) return YAML_LANGUAGE;
  if (/\.(jsonc|json5|jsonl|ndjson|toml|ini|md|txt|tmpl|tpl)$/i.test(key)) return null;
  if (/^(\{(?![{%#])|\[\s*([{"\]]|\[(?![a-z_])|(true|false|null|-?[\d.]+)\s*[,\]]))/i.test(head)) return JSON_LANGUAGE;
  const lines = head.split("\n").filter((line) => !/^\s*(#|$)/.test(line));
  const isEntry = (line) => /^ *(- |[\w"'./-]+:( |$))/.test(line);
  const isYaml = /^---( |$)/.test(lines[0]) || (isEntry(lines[0]) && lines.slice(1).some(isEntry));
  return isYaml ? YAML_LANGUAGE : null;
}

/** Return `{format, fault}`. `fault` is `{line, column, at, cause, isBroken}`, or null. */
export async function analyze(language, text) {
  const { check, format } = await language.load();
  const fault = check(text);
  if (!fault) return { format, fault };
  const lines = text.slice(0, Math.max(0, fault.at)).split("\n");
  const place = { line: lines.length, column: lines.at(-1).length + 1 };
  return { format, fault: { ...fault, ...place, cause: fault.cause.slice(0, CAUSE_CHARACTERS) } };
}

/** Return `{text, format, fault}` of the latest analysis, or null. It waits for a pause in the typing. */
export function useSyntax(language, text) {
  const [result, setResult] = useState(null);
  const isChecked = language !== null && text.length <= language.maxCharacters;
  useLayoutEffect(() => {
    if (!isChecked) return;
    let isWanted = true;
    const show = (found) => isWanted && setResult({ ...found, language, text });
    // Without its parser, as while the store is away, a value gets no hint.
    const timer = setTimeout(() => analyze(language, text).then(show, () => {}), result ? TYPING_MS : 0);
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [language, text]);
  return isChecked && result?.language === language ? result : null;
}
