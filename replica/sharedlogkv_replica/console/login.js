// The form that asks for a token, or for a name and a password.

import { basic } from "./api.js";
import { html, useLayoutEffect, useRef } from "./view.js";
import { ProblemNotice, VERBATIM } from "./widgets.js";

export function Login({ problem, onSubmit }) {
  const input = useRef();
  const user = useRef();
  useLayoutEffect(() => {
    input.current.focus();
    input.current.select();
  }, [problem]);
  const submit = (event) => {
    event.preventDefault();
    const [name, secret] = [user.current.value.trim(), input.current.value];
    onSubmit(name ? basic(name, secret) : secret.trim());
  };
  return html`
    <main class="login">
      <form class="card" onSubmit=${submit}>
        <img src="logo.svg" alt="" width="44" height="44" />
        <h1>Log in to SharedLogKV</h1>
        <p class="muted">${location.host}</p>
        <label for="user">User (not needed with a token)</label>
        <input id="user" ref=${user} ...${VERBATIM} />
        <label for="token">Token or password</label>
        <input id="token" ref=${input} type="password" autocomplete="off" aria-describedby="token-hint" />
        <${ProblemNotice} problem=${problem} />
        <button class="primary">Log in</button>
        <p id="token-hint" class="hint">
          Use <code>SLKV_TOKEN</code> from the Secret of your user, or a login from <code>etcdctl user add</code>. The
          browser keeps it until you close this tab.
        </p>
      </form>
    </main>
  `;
}
