// What the console shows instead of its pages until the user is authenticated.

import { button, linkButton } from "../components/button.js";
import { field, input } from "../components/form.js";
import { alert } from "../components/layout.js";
import { segmented } from "../components/tabs.js";
import { ApiError } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { errorMessage } from "../lib/format.js";
import { logIn } from "../lib/session.js";

/**
 * @param {string} title
 * @param {...import("../lib/dom.js").Child} children
 */
function show(title, ...children) {
  document.title = `${title} · Leat`;
  const logo = h("img", { src: "favicon.svg", alt: "Leat", width: 44, height: 44 });
  const panel = h("div", { class: "card login stack" }, h("header", null, logo, h("h1", null, title)), children);
  replace(document.body, h("main", { class: "centered" }, panel));
  panel.querySelector("input")?.focus();
}

export function showHttpsRequired() {
  const url = new URL(location.href);
  url.protocol = "https:";
  show(
    "Use HTTPS",
    h(
      "p",
      null,
      "This cluster requires credentials, and accepts them from another machine only if they are encrypted.",
    ),
    linkButton("Continue with HTTPS", url.href, { kind: "primary", icon: "lock" }),
    h("small", { class: "muted" }, "If that fails, the broker has no certificate: set ssl.keystore.location."),
  );
}

/**
 * @param {object} options
 * @param {string} options.challenge The broker's `WWW-Authenticate` header, which lists what it accepts.
 * @param {boolean} options.hasEnded Whether the user was logged in.
 * @param {() => unknown} options.onLogin
 */
export function showLogin({ challenge, hasEnded, onLogin }) {
  const accepted = challenge.match(/credentials="(.*?)"/)?.[1].split(" ") ?? ["password"];
  if (accepted.includes("certificate")) {
    const remedy = "Import a valid one into your browser, and open the console with https://.";
    return show("Certificate required", h("p", null, `This cluster identifies users by client certificate. ${remedy}`));
  }
  const user = input({ name: "username", autocomplete: "username", autocapitalize: "none", required: true });
  const password = input({ type: "password", name: "password", autocomplete: "current-password", required: true });
  const token = input({ type: "password", pattern: "\\s*[!-~]+\\s*", required: true });
  const passwordFields = [field("User", user), field("Password", password)];
  const tokenField = field("OAuth token", token, "An access token from your identity provider.");
  const fields = h("div", { class: "stack" });
  const select = (/** @type {string} */ kind) => replace(fields, kind === "oauth" ? tokenField : passwordFields);
  select(accepted[0]);
  const options = [
    { value: "password", label: "Password" },
    { value: "oauth", label: "OAuth token" },
  ];
  const choice =
    accepted.length > 1 && segmented({ label: "Credentials", options, value: "password", onChange: select });
  const submit = button("Log in", { type: "submit", kind: "primary" });
  const form = h("form", { class: "stack", onsubmit });
  /** @param {import("../lib/dom.js").Child} message */
  const render = (message) => replace(form, message, choice, fields, submit);

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (submit.ariaBusy) return;
    submit.ariaBusy = "true";
    const secret = token.isConnected ? token : password;
    try {
      await logIn(
        secret === token ? { oauthToken: token.value.trim() } : { user: user.value, password: password.value },
      );
      await onLogin();
    } catch (error) {
      const rejection = secret === token ? "The token is invalid or has expired." : "Wrong user or password.";
      render(alert("danger", error instanceof ApiError && error.status === 401 ? rejection : errorMessage(error)));
      secret.focus();
      secret.select();
    }
    submit.ariaBusy = null;
  }

  render(hasEnded && alert("info", "Your session has ended. Log in again to continue."));
  show("Log in to Leat", form);
}
