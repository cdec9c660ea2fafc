// Preact with htm's templates. A value in a template becomes a text node or an attribute, and is never parsed as HTML.

import htm from "./vendor-htm.js";
import { h } from "./vendor-preact.js";

export const html = htm.bind(h);
export { createContext, render } from "./vendor-preact.js";
export { useContext, useLayoutEffect, useMemo, useRef, useState } from "./vendor-preact-hooks.js";
