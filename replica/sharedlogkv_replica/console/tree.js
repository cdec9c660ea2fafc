// The tree of keys, with the keyboard of WAI-ARIA's pattern "Tree View". A search shows a flat list instead.
// Each open folder shows one page, so neither memory nor a reload depends on the number of keys.

import { linkToKey } from "./address.js";
import { percentEncode, toEscaped } from "./bytes.js";
import { formatBytes, formatCount, formatNumber } from "./format.js";
import { useFeed, useLive, useStore } from "./live.js";
import { Name } from "./marks.js";
import { html, useLayoutEffect, useRef, useState } from "./view.js";
import { Icon, ProblemNotice } from "./widgets.js";

const PAGE_ITEMS = 100;
const REVEALED_FOLDERS = 20; // each open folder costs requests, and a key can have thousands of slashes

const rowId = (kind, name) => `${kind}:${percentEncode(name)}`;
const lowerAscii = (bytes) => bytes.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Return the folders that open when `key` is selected, outermost first. */
export const listFolders = (key) =>
  [...key.matchAll(/\//g)].slice(0, REVEALED_FOLDERS).map(({ index }) => key.slice(0, index + 1));

/** `query` is `{prefix}` for a tree, or `{prefix, contains}` for a search. `onDelete` gets a folder. */
export function Tree({ query, selected, onDelete }) {
  const element = useRef();
  const [open, setOpen] = useState(new Set());
  const [activeId, setActiveId] = useState(null);
  useLayoutEffect(() => {
    if (selected === null) return;
    setOpen((old) => new Set([...old, ...listFolders(selected)]));
    setActiveId(rowId("key", selected));
  }, [selected]);

  const toggle = (prefix) =>
    setOpen((old) => {
      const changed = new Set(old);
      if (!changed.delete(prefix)) changed.add(prefix);
      return changed;
    });
  const listRows = () => [...element.current.querySelectorAll("[role=treeitem]")];
  const moveTo = (row) => {
    if (!row) return;
    setActiveId(row.id);
    row.scrollIntoView({ block: "nearest" });
  };
  const onFocus = () => {
    if (!document.getElementById(activeId) && element.current.matches(":focus-visible")) moveTo(listRows()[0]);
  };
  const onKeyDown = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const rows = listRows();
    const at = rows.findIndex((row) => row.id === activeId);
    const row = rows[at];
    const findParent = () => rows.slice(0, at).findLast((other) => +other.ariaLevel < +row.ariaLevel);
    const action = {
      ArrowDown: () => moveTo(rows[at + 1]),
      ArrowUp: () => moveTo(rows[Math.max(0, at - 1)]),
      ArrowRight: () => (row?.ariaExpanded === "false" ? row.click() : row?.ariaExpanded && moveTo(rows[at + 1])),
      ArrowLeft: () => (row?.ariaExpanded === "true" ? row.click() : row && moveTo(findParent())),
      PageDown: () => moveTo(rows[at + 15] ?? rows.at(-1)),
      PageUp: () => moveTo(rows[at - 15] ?? rows[0]),
      Home: () => moveTo(rows[0]),
      End: () => moveTo(rows.at(-1)),
      Enter: () => (row ?? rows[0])?.click(),
      Delete: () => row?.querySelector("button")?.click(),
      " ": () => row?.click(),
    }[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  };

  const tree = { open, toggle, selected, activeId, setActiveId, onDelete, search: query.contains };
  return html`
    <div
      id="tree" ref=${element} role="tree" aria-label="Keys" tabindex="0" aria-activedescendant=${activeId}
      class=${query.contains || query.prefix ? "results" : ""} onKeyDown=${onKeyDown} onFocus=${onFocus}
    >
      <${Level} key=${JSON.stringify(query)} ...${query} depth=${1} tree=${tree} />
    </div>
  `;
}

/** Return one page. A search takes as many requests as it needs to fill it. */
async function loadPage(api, { prefix, contains, cursor }, signal, onProgress) {
  const query = { prefix, contains, delimiter: contains ? undefined : "/" };
  const page = await api.listTree({ ...query, cursor, limit: PAGE_ITEMS }, signal);
  while (contains && page.cursor && page.items.length < PAGE_ITEMS) {
    onProgress({ ...page });
    const more = await api.listTree({ ...query, cursor: page.cursor, limit: PAGE_ITEMS - page.items.length }, signal);
    Object.assign(page, { items: [...page.items, ...more.items], cursor: more.cursor });
  }
  return page;
}

function Level({ prefix, contains, depth, tree }) {
  const { api } = useStore();
  const [cursors, setCursors] = useState([]); // of all pages from the second to the shown one
  const [partial, setPartial] = useState(null);
  const hasTurned = useRef(false);
  const { data, problem } = useLive(
    (signal, previous) =>
      loadPage(api, { prefix, contains, cursor: cursors.at(-1) }, signal, previous ? () => {} : setPartial),
    (key) => (contains ? lowerAscii(key).includes(lowerAscii(contains)) : key.startsWith(prefix)),
    [cursors],
  );
  const idOf = (item) => (item.key === undefined ? rowId("folder", item.prefix) : rowId("key", item.key));
  useLayoutEffect(() => {
    if (!hasTurned.current || !data) return;
    hasTurned.current = false;
    const id = data.items.length ? idOf(data.items[0]) : rowId("previous", prefix);
    tree.setActiveId(id);
    document.getElementById(id)?.scrollIntoView({ block: "center" });
  }, [data]);

  const turnTo = (changed) => {
    hasTurned.current = true;
    setPartial(null);
    setCursors(changed);
  };
  const pageRow = (kind, icon, label, changed) => html`
    <${Row} id=${rowId(kind, prefix)} kind="more" depth=${depth} tree=${tree} onOpen=${() => turnTo(changed)}>
      <${Icon} name=${icon} /><span class="name">${label}</span>
    <//>
  `;
  const shownFrom = depth === 1 ? 0 : prefix.length;
  return html`
    ${depth === 1 && html`<${Summary} page=${data} problem=${problem} ...${{ prefix, contains }} />`}
    ${depth > 1 && html`<${LevelProblem} problem=${problem} />`}
    ${data && cursors.length > 0 && pageRow("previous", "up", "Previous page", cursors.slice(0, -1))}
    ${(data ?? partial)?.items.map((item) => {
      const name = (item.key ?? item.prefix).slice(shownFrom);
      const View = item.key === undefined ? Folder : Key;
      return html`<${View} key=${idOf(item)} id=${idOf(item)} item=${item} name=${name} depth=${depth} tree=${tree} />`;
    })}
    ${data?.cursor && pageRow("next", "down", "Next page", [...cursors, data.cursor])}
  `;
}

/** Shows a problem unless the banner of the feed has it already. */
function LevelProblem({ problem }) {
  const feed = useFeed();
  return problem?.kind === feed.problem?.kind ? null : html`<${ProblemNotice} problem=${problem} />`;
}

function Summary({ page, problem, prefix, contains }) {
  const search = contains ?? prefix;
  const describe = () => {
    if (!page) return problem ? "Waiting for the store" : contains ? "Searching…" : "Loading…";
    if (!contains) return formatCount(page.count, "key");
    return `${page.items.length}${page.cursor ? "+" : ""} of ${formatCount(page.count, "key")}`;
  };
  return html`
    <p class="summary">${describe()}</p>
    <${LevelProblem} problem=${problem} />
    ${
      page?.items.length === 0 &&
      search &&
      html`
      <p class="hint" onKeyDown=${(event) => event.stopPropagation()}>
        Was it deleted? <a href=${linkToKey(search)}>Open the history of <${Name} bytes=${search} /></a>
      </p>
    `
    }
  `;
}

function Folder({ item, name, ...row }) {
  const { tree, depth } = row;
  const isOpen = tree.open.has(item.prefix);
  const remove = (event) => {
    event.stopPropagation();
    tree.onDelete(item.prefix);
  };
  return html`
    <${Row} ...${row} kind="folder" aria-expanded=${isOpen} onOpen=${() => tree.toggle(item.prefix)}>
      <${Icon} name="chevron" /><${Icon} name="folder" />
      <span class="name" title=${toEscaped(name)}><${Name} bytes=${name} /></span>
      ${
        tree.onDelete &&
        html`
          <button class="quiet" tabindex="-1" title="Delete the folder" onClick=${remove}>
            <${Icon} name="trash" />
          </button>
        `
      }
      <span class="count">${formatNumber(item.count)}</span>
    <//>
    ${isOpen && html`<${Level} prefix=${item.prefix} depth=${depth + 1} tree=${tree} />`}
  `;
}

function Key({ item, name, ...row }) {
  const select = () => (location.hash = linkToKey(item.key));
  return html`
    <${Row} ...${row} kind="leaf" aria-selected=${row.tree.selected === item.key} onOpen=${select}>
      <${Icon} name="key" />
      <span class="name" title=${toEscaped(name)}>
        ${name ? html`<${Name} bytes=${name} search=${row.tree.search} />` : html`<em>the folder's own key</em>`}
      </span>
      <span class="size">${formatBytes(item.sizeBytes)}</span>
    <//>
  `;
}

function Row({ id, kind, depth, tree, onOpen, children, ...aria }) {
  const onClick = () => {
    tree.setActiveId(id);
    onOpen();
  };
  return html`
    <div
      id=${id} role="treeitem" class="row ${kind} ${tree.activeId === id ? "active" : ""}"
      style=${{ "--depth": depth - 1 }} aria-level=${depth} ...${aria} onClick=${onClick}
    >
      ${children}
    </div>
  `;
}
