// The frame around all pages: navigation, the state of the feed, and the user.

import { linkToKey, readAddress } from "./address.js";
import { toEscaped } from "./bytes.js";
import { Feed } from "./feed.js";
import { KeysPage } from "./keys-page.js";
import { Store, useFeed } from "./live.js";
import { Overview } from "./overview.js";
import { savedTheme } from "./storage.js";
import { runWhileVisible } from "./timing.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "./view.js";
import { Icon, ProblemNotice } from "./widgets.js";

// In a cluster, a store is `<cluster>/<namespace>/<name>`. A cluster's UID tells people nothing.
const CLUSTER_UID = /^[0-9a-f-]{36}\//;

const FEED_STATES = {
  connecting: "Connecting",
  live: "Live",
  stale: "The replica lags",
  busy: "Sampling changes",
  offline: "Reconnecting",
};

export function Shell({ api, firstCaller, onLogOut }) {
  const [caller, setCaller] = useState(firstCaller);
  const [address, setAddress] = useState(readAddress);
  const feed = useMemo(() => new Feed(api), [api]);
  const store = useMemo(() => ({ api, feed, caller }), [feed, caller]);
  const mayRead = caller.read.length > 0;
  const isOverview = address.isOverview || !mayRead;
  const key = useRef(null); // stays selected during a visit to the overview
  if (!isOverview) key.current = address.key;

  const storeName = caller.store?.replace(CLUSTER_UID, "");
  const title = [isOverview ? "Overview" : toEscaped(key.current ?? ""), "SharedLogKV"];
  useLayoutEffect(() => {
    document.title = [storeName, ...title].filter(Boolean).join(" · "); // a narrow tab shows only the beginning
  });
  useLayoutEffect(() => {
    const follow = () => setAddress(readAddress());
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  useLayoutEffect(() => (mayRead ? runWhileVisible((signal) => feed.run(signal)) : undefined), [feed, mayRead]);
  // A change of the rules or of the write mode ends the watch. If this request fails, the feed shows the problem.
  useLayoutEffect(() => feed.subscribe((keys) => keys === null && api.whoami().then(setCaller, () => {})), [feed]);

  return html`
    <${Store.Provider} value=${store}>
      <header class="top">
        <span class="brand"><img src="logo.svg" alt="" width="24" height="24" />SharedLogKV</span>
        ${storeName && html`<span class="store" title="The store ${caller.store}">${storeName}</span>`}
        <nav aria-label="Pages">
          ${
            mayRead &&
            html`<a href=${key.current ? linkToKey(key.current) : "#"} aria-current=${!isOverview && "page"}>Keys</a>`
          }
          <a href="#overview" aria-current=${isOverview && "page"}>Overview</a>
        </nav>
        ${mayRead && html`<${FeedState} />`}
        ${caller.writeMode !== "Leader" && html`<span class="badge warning">${caller.writeMode}</span>`}
        ${
          caller.user
            ? html`<span class="user">${caller.user}</span>`
            : html`<span class="user muted" title="This store has no users">No login required</span>`
        }
        <button class="quiet" aria-label="Switch between light and dark" title="Light or dark" onClick=${switchTheme}>
          <${Icon} name="theme" />
        </button>
        ${caller.user && html`<button class="quiet" onClick=${onLogOut}>Log out</button>`}
      </header>
      <${FeedProblem} />
      ${mayRead && html`<${KeysPage} selected=${key.current} isHidden=${isOverview} />`}
      ${isOverview && html`<${Overview} />`}
    <//>
  `;
}

function FeedState() {
  const { state, revision } = useFeed();
  return html`
    <span class="feed-state ${state}" role="status">${FEED_STATES[state]}</span>
    ${revision !== null && html`<span class="revision muted">Revision ${revision}</span>`}
  `;
}

const FeedProblem = () => html`<div class="banner"><${ProblemNotice} problem=${useFeed().problem} /></div>`;

function switchTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const theme = (dataset.theme || system) === "dark" ? "light" : "dark";
  dataset.theme = theme === system ? "" : theme;
  savedTheme.write(dataset.theme);
}
