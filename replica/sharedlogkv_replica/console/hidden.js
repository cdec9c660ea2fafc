// Characters that can't be seen, look like a space, or change the order of others.

const BLANK = String.raw`[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]`;
// Emoji and some scripts need joiners and variation selectors.
const NEEDED = String.raw`(?<=[^\0-\x7f])[\u200c\u200d](?=[^\0-\x7f])|(?<=\p{Extended_Pictographic})[\ufe0e\ufe0f]`;

/** The source of a pattern for one such character, other than a space, a tab and a line feed. It needs the flag `u`. */
export const HIDDEN = String.raw`(?![ \t\n]|${NEEDED})${BLANK}`;

const NAMES = {
  "\t": ["→", "tab"],
  "\n": ["LF", "line break"],
  "\r": ["CR", "carriage return"],
  " ": ["·", "space"],
  "\u00a0": ["NBSP", "no-break space"],
  "\u00ad": ["SHY", "soft hyphen"],
  "\u200b": ["ZWSP", "zero-width space"],
  "\u200c": ["ZWNJ", "zero-width non-joiner"],
  "\u200d": ["ZWJ", "zero-width joiner"],
  "\u202f": ["NNBSP", "narrow no-break space"],
  "\ufeff": ["BOM", "byte order mark"],
};
const KINDS = [
  [/\p{Bidi_Control}/u, "direction mark"],
  [/\p{Zs}/u, "special space"],
  [/\p{Cc}/u, "control character"],
  [/[^]/u, "hidden character"],
];

const formatCode = (character) => `U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;

/** Return the short sign that stands for a hidden character. */
export const labelCharacter = (character) => NAMES[character]?.[0] ?? formatCode(character);

/** Return the name of a hidden character. */
export const nameCharacter = (character) =>
  NAMES[character]?.[1] ?? `${KINDS.find(([kind]) => kind.test(character))[1]} (${formatCode(character)})`;

const FIRST_HIDDEN = new RegExp(HIDDEN, "u");

/** Return sentences about the characters of a text that a reader would miss. Its lines end with a line feed. */
export function describeHidden(text) {
  const found = FIRST_HIDDEN.exec(text);
  const isOneLine = !text.slice(0, -1).includes("\n"); // in a longer text, indentation and a final line break are usual
  return [
    found && `Line ${text.slice(0, found.index).split("\n").length} has a ${nameCharacter(found[0])}.`,
    isOneLine && /^[ \t]/.test(text) && `It begins with a ${nameCharacter(text[0])}.`,
    isOneLine && /[ \t\n]$/.test(text) && `It ends with a ${nameCharacter(text.at(-1))}.`,
  ].filter(Boolean);
}
