// Starts the console: finds the caller, and then shows the login or the store.

import { takeToken } from "./address.js";
import { Api, isBasic, Problem } from "./api.js";
import { forgetDrafts } from "./editor.js";
import { Login } from "./login.js";
import { Shell } from "./shell.js";
import { savedTheme, savedToken } from "./storage.js";
import { html, render } from "./view.js";

let activeApi = null;
let lastUser = null;

async function logIn(token) {
  const showLogin = (problem) => {
    if (activeApi !== api) return;
    activeApi = null;
    const isRefused = ["unauthenticated", "forbidden"].includes(problem.kind);
    if (isRefused) savedToken.write(null);
    const isFirstVisit = !token && problem.kind === "unauthenticated";
    render(html`<${Login} problem=${isFirstVisit ? null : problem} onSubmit=${logIn} />`, document.body);
  };
  const api = (activeApi = new Api(token, showLogin));
  try {
    if (/[^!-~]/.test(token) && !isBasic(token)) {
      throw new Problem("unauthenticated", "This is not a token", "A token has only visible ASCII characters.");
    }
    const caller = await api.whoami();
    if (activeApi !== api) return;
    savedToken.write(caller.user && token);
    if (caller.user !== lastUser) forgetDrafts(); // a user whose token was replaced keeps the drafts
    lastUser = caller.user;
    render(null, document.body); // drops the other state of an earlier login
    render(html`<${Shell} api=${api} firstCaller=${caller} onLogOut=${logOut} />`, document.body);
  } catch (problem) {
    showLogin(problem);
  }
}

function logOut() {
  savedToken.write(null);
  location.replace(location.pathname); // a new page has none of this user's data
}

document.documentElement.dataset.theme = savedTheme.read() ?? "";
document.body.replaceChildren();
addEventListener("hashchange", () => {
  const token = takeToken();
  if (token !== null) logIn(token);
});
logIn(takeToken() ?? savedToken.read() ?? "");
