const byId = (id) => document.getElementById(id);
const dialog = document.querySelector("dialog");
const form = dialog.querySelector("form");

// renew updates a part to its next version. Unchanged nodes stay in place, so clicks, selections and screen readers aren't interrupted.
function renew(part, next) {
  const had = [...part.childNodes];
  const has = [...next.childNodes];
  if (had.length !== has.length) return part.replaceChildren(...has);
  had.forEach((node, i) => {
    if (node.cloneNode().isEqualNode(has[i].cloneNode())) renew(node, has[i]);
    else node.replaceWith(has[i]);
  });
}

// refresh renews the live parts. It keeps the focus, and skips a part in which text is selected.
async function refresh() {
  const answer = await fetch(location.pathname + location.search, { signal: AbortSignal.timeout(5000) });
  if (!answer.ok) throw new Error(answer.statusText);
  const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
  const focus = document.activeElement.id;
  const selection = getSelection();
  for (const part of document.querySelectorAll("[data-live]")) {
    const copied = part.closest(".columns") && !selection.isCollapsed && selection.containsNode(part, true);
    if (!copied) renew(part, fresh.getElementById(part.id));
  }
  if (focus) byId(focus)?.focus({ preventScroll: true });
  document.title = fresh.title;
}

// A page is also out of date without a failed request: after a phone has slept, or while an answer is overdue.
const currentFor = 6000;
let renewed = Date.now();
let failed = false;

function warn() {
  byId("lost").hidden = !failed && Date.now() - renewed < currentFor;
  if (!byId("lost").hidden) document.title = failed ? "No answer" : "Out of date";
}

async function follow() {
  if (!document.hidden) {
    const began = Date.now();
    failed = await refresh().then(() => false, () => true);
    if (!failed) renewed = Math.min(Date.now(), began + currentFor); // the device may have slept meanwhile
  }
  warn();
  setTimeout(follow, 700);
}
setTimeout(follow, 700);
setInterval(warn, 1000);
document.addEventListener("visibilitychange", warn);

// send sends a button's request and returns the result. The credentials are used once, and the browser doesn't remember them.
async function send({ request, body }) {
  const [method, path] = request.split(" ");
  const headers = { "Content-Type": "application/json" };
  if (form.user) {
    const login = new TextEncoder().encode(`${form.user.value}:${form.password.value}`);
    headers.Authorization = `Basic ${btoa(String.fromCharCode(...login))}`;
    form.password.value = "";
  }
  try {
    const url = location.pathname.replace(/ui\/*$/, path);
    const answer = await fetch(url, { method, headers, body, credentials: form.dataset.certificate ? "same-origin" : "omit" });
    const text = await answer.text();
    if (answer.status === 401) return { text: "Wrong user or password. Nothing was done.", again: true };
    if (answer.ok) return { text: path === "config" ? "Done." : `Done: ${text}` };
    const reason = answer.headers.get("Regent-Reason");
    const said = text.startsWith("<!") ? answer.statusText : text;
    return { text: `It answers ${answer.status}: ${said}${reason ? ` (${reason})` : ""}` };
  } catch {
    return { text: "No answer. The request may have been carried out anyway: check before you try again." };
  }
}

function show(text, open) {
  byId("result").textContent = text;
  byId("confirm").disabled = byId("login").disabled = !open;
  byId("close").textContent = open ? "Cancel" : "Close";
}

// asked is a copy of the button from when it was pressed, so the user confirms what they read even if the page has changed since.
let asked;

function ask(button) {
  if (!button?.dataset.request) return;
  asked = { ...button.dataset, id: button.id };
  byId("question").textContent = `${button.ariaLabel}?`;
  byId("confirm").textContent = button.ariaLabel;
  const refusal = byId("lost").hidden ? button.title : "Not possible now: this page is out of date.";
  byId("means").textContent = refusal ? "" : asked.means;
  form.reset();
  show(refusal, !refusal);
  dialog.showModal();
}

document.addEventListener("click", ({ target }) => ask(target));
dialog.addEventListener("close", () => {
  if (dialog.open) return; // it has been opened again meanwhile
  form.reset();
  byId(asked.id)?.focus();
});

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const mine = asked;
  const sent = send(mine);
  show("Under way…", false);
  const { text, again } = await sent;
  if (mine !== asked) return;
  show(text, again);
  ((again && form.password) || byId("close")).focus();
});

byId("close").addEventListener("click", () => dialog.close());

// A member accepts requests only from its own page, so other members' pages link to its buttons. Links from elsewhere open no dialog.
const meant = byId(decodeURIComponent(location.hash.slice(1)));
if (meant?.dataset.request) {
  history.replaceState(null, "", location.pathname + location.search);
  meant.focus();
  if ([...document.querySelectorAll("#members h2 a")].some((a) => document.referrer.startsWith(`${a.origin}/`))) ask(meant);
}
