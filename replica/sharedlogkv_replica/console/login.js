// The form that asks for a token.

import { html, useLayoutEffect, useRef } from "./view.js";
import { ProblemNotice } from "./widgets.js";

export function Login({ problem, onSubmit }) {
  const input = useRef();
  useLayoutEffect(() => {
    input.current.focus();
    input.current.select();
  }, [problem]);
  const submit = (event) => {
    event.preventDefault();
    onSubmit(input.current.value.trim());
  };
  return html`
    <main class="login">
      <form class="card" onSubmit=${submit}>
        <img src="logo.svg" alt="" width="44" height="44" />
        <h1>Log in to SharedLogKV</h1>
        <p class="muted">${location.host}</p>
        <label for="token">Token</label>
        <input id="token" ref=${input} type="password" autocomplete="off" aria-describedby="token-hint" />
        <${ProblemNotice} problem=${problem} />
        <button class="primary">Log in</button>
        <p id="token-hint" class="hint">
          Use <code>SLKV_TOKEN</code> from the Secret of your user. The browser keeps it until you close this tab.
        </p>
      </form>
    </main>
  `;
}
