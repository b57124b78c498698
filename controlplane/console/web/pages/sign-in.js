// Sign-in by API key. The token is sent once, to get a link, and is not kept.

import { send, signIn } from "../api.js";
import { local } from "../state.js";
import { attempt, failure, html, submitting } from "../ui.js";

export function signInPage(starting, start) {
  const form = local("sign-in");
  const submit = ({ token }) => attempt(form, async () => {
    starting.error = undefined;
    const refused = new Error("This is not the token of a valid API key. It may be revoked or have expired.");
    if (!/^\w+$/.test(token.trim())) throw refused;
    const { path } = await send("POST", "/v1/sign-in-links", undefined, token.trim()).catch((error) => Promise.reject(error.status === 401 ? refused : error));
    await signIn(path.split("=")[1]);
    history.replaceState(null, "", location.pathname);
    start();
  });
  return html`<main class="sign-in">
    <form class="card" @submit=${submitting(submit)}>
      <h1 class="brand"><img src="/console/icon.svg" alt="" width="32" height="32">Sign in to Tenure</h1>
      <label>API key <input name="token" type="password" placeholder="tnr_…" required autofocus autocomplete="current-password"></label>
      ${failure(form.error ?? starting.error ?? (location.search === "?ended" && new Error("Your session has ended, or its key was revoked.")))}
      <button class="primary" aria-busy=${form.isBusy === true}>Sign in</button>
      <small>Or run <code>tenure console</code>, which prints a link that signs you in.</small>
    </form>
  </main>`;
}
