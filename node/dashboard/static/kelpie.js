// Live updates, dialogs, keys and the theme. The pages work without this script.
(() => {
  const $ = (s, from = document) => from?.querySelector(s), all = s => [...document.querySelectorAll(s)];
  const parse = async answer => new DOMParser().parseFromString(await answer.text(), "text/html");
  const root = document.documentElement, base = root.dataset.base;
  // Below a base path the storage may belong to an application too.
  const theme = base ? base + "/theme" : "theme", shortcuts = base ? base + "/shortcuts" : "shortcuts";
  let settings = {};
  try { settings = localStorage } catch { /* the browser forbids storage */ }
  root.classList.add("script");
  if (settings[theme]) root.dataset.theme = settings[theme];
  document.cookie = `kelpie-zone=${Intl.DateTimeFormat().resolvedOptions().timeZone}; path=${base || "/"}; max-age=31536000; samesite=lax`;
  const say = text => { if ($("#status").textContent !== text) $("#status").textContent = text; };

  // While the browser loads the next page, this page still runs, and must not interrupt that load with another one.
  // The page may stay after all, because the link was a download or the user has stopped the load.
  // No event reports that, so the page counts as leaving for a minute.
  let isLeaving, isStopped, stayTimer, stream;
  const stay = () => {
    isLeaving = false;
    $("form[aria-busy]")?.removeAttribute("aria-busy");
    if (!isStopped) return;
    isStopped = false;
    listen();
  };
  const beginLeaving = () => {
    isLeaving = true;
    clearTimeout(stayTimer);
    stayTimer = setTimeout(stay, 60000);
  };
  addEventListener("beforeunload", beginLeaving);
  addEventListener("pageshow", e => { if (e.persisted) stay(); });
  const stopUpdates = () => {
    isStopped = true;
    stream?.abort();
  };

  // Kelpie names the next page in a header. A real redirect comes from a login in front of Kelpie.
  const isRedirect = answer => answer.type === "opaqueredirect";
  const leadsAway = answer => isRedirect(answer) || answer.headers.has("Location");
  const follow = answer => {
    beginLeaving(); // some browsers send no beforeunload
    stopUpdates();
    if (isRedirect(answer)) location.reload();
    else location.assign(answer.headers.get("Location"));
  };

  // update changes only what differs, so that scroll positions and open details stay.
  const update = (old, next) => {
    if (old.isEqualNode(next) || old.name === "once" && next.name === "once") return; // a form keeps its key, so that it acts once
    if (old.nodeType !== Node.ELEMENT_NODE || old.nodeName !== next.nodeName || old.getAttribute("id") !== next.getAttribute("id")) return old.replaceWith(next);
    if (old.matches("details")) next.open = old.open;
    for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    const olds = [...old.childNodes], nexts = [...next.childNodes];
    nexts.forEach((child, i) => olds[i] ? update(olds[i], child) : old.append(child));
    olds.slice(nexts.length).forEach(child => child.remove());
  };

  const offline = "The server does not answer. This page may be out of date.", paused = "Updates are paused. Esc resumes them.";
  let loading, again, pressed;
  const disturbs = () => isStopped || document.hidden || pressed || $("dialog[open], form[aria-busy]") || getSelection().toString();
  const inUse = part => $(":focus-visible, .here, input:checked:not([checked])", part);
  const refresh = async () => {
    if (getSelection().toString()) say(paused);
    if ((again = loading) || disturbs()) return;
    loading = true;
    try {
      const answer = await fetch(location.href, { headers: { "Kelpie-Part": all("[data-live]").map(e => e.id).join(" ") }, redirect: "manual", signal: AbortSignal.timeout(15000) });
      if (isRedirect(answer)) say("Your login has ended. If no login opens, reload this page.");
      if (leadsAway(answer)) return isLeaving ? stopUpdates() : follow(answer);
      const fresh = await parse(answer);
      if (!answer.ok) return say($("#ask p", fresh)?.textContent ?? offline);
      if (disturbs()) return;
      document.title = fresh.title;
      for (const part of all("[data-live]")) {
        const next = fresh.getElementById(part.getAttribute("id"));
        if (next && !inUse(part)) update(part, next);
      }
      say(all("[data-live]").some(inUse) ? paused : "");
      describeBar();
    } catch {
      say(offline);
    } finally {
      loading = false;
      if (again) refresh();
    }
  };

  // A hidden page closes its stream: a browser has only six connections to a host.
  // An EventSource would follow a redirect, and so begin a login that nobody sees.
  const listen = async () => {
    stream?.abort();
    if (isStopped || document.hidden || !$("main [data-live]")) return;
    stream = new AbortController();
    const { signal } = stream;
    try {
      const answer = await fetch(base + "/events", { headers: { Accept: "text/event-stream" }, redirect: "manual", cache: "no-store", signal });
      const events = answer.ok && answer.body.getReader();
      while (events && !(await events.read()).done) refresh(); // the events carry no data
    } catch { /* the next refresh says what is wrong */ }
    setTimeout(() => { if (!signal.aborted) { refresh(); listen(); } }, 2000);
  };
  document.addEventListener("visibilitychange", listen);

  // A page that is paused or has no live parts must also end with its login. Only a user who has typed something
  // keeps her form, so that she can log in from another tab and send it.
  let hasTyped;
  addEventListener("input", e => { hasTyped ||= e.target.closest("#job-form"); });
  const checkLogin = async () => {
    if (!$("#zone") || isStopped || document.hidden || pressed || hasTyped || $("form[aria-busy]")) return;
    const answer = await fetch(base + "/events", { method: "HEAD", headers: { "Kelpie-Part": "" }, redirect: "manual", cache: "no-store" }).catch(() => null);
    if (!answer || !leadsAway(answer) && ![401, 403].includes(answer.status)) return;
    if (isStopped || isRedirect(answer) && $("dialog[open]")) return; // a single sign-on may only renew the login
    $("main").replaceChildren();
    stopUpdates();
    if (!isLeaving) location.reload();
  };
  setInterval(checkLogin, 2000);
  addEventListener("pointerdown", e => { pressed = e.button === 0; });
  for (const name of ["pointerup", "pointercancel", "blur"]) addEventListener(name, () => { pressed = false; });
  addEventListener("DOMContentLoaded", async () => {
    listen();
    checkJSON();
    const box = $("[data-start]")?.getBoundingClientRect(), graph = $(".graph"), frame = graph?.getBoundingClientRect();
    if (box && !location.hash) graph.scrollBy(box.x - frame.x - (frame.width - box.width) / 2, box.y - frame.y - (frame.height - box.height) / 2);
    $("#use-keys").checked = settings[shortcuts] !== "off";
    // A link from another site arrives without the cookie. A request of this page has it.
    const next = location.search && $("#login [name=next]")?.value;
    if (next && (await fetch(base + next, { method: "HEAD", headers: { "Kelpie-Part": "" } })).status === 200) location.replace(base + next);
  });

  // checkJSON only reads the text: a round trip through JSON would round large numbers.
  const checkJSON = () => {
    const text = $("#job-form textarea")?.value;
    if (text === undefined) return;
    let [verdict, colour] = text ? ["Valid JSON.", "c-done"] : ["", "soft"];
    try {
      if (text) JSON.parse(text);
    } catch (e) {
      verdict = text[0] === "\ufeff" ? "Not valid JSON: it begins with an invisible byte order mark." : "Not valid JSON: " + e.message;
      colour = /^\s*[{[]/.test(text) ? "c-dead" : "soft";
    }
    if ($("#json-check").textContent !== verdict) $("#json-check").textContent = verdict;
    $("#json-check").className = "small wrap " + colour;
  };
  addEventListener("input", checkJSON);
  const showRefusal = (form, next) => {
    form.replaceWith(next);
    checkJSON();
    $("#refusal").focus();
  };

  // The answer to an action is the address of the next page, a question or an error.
  addEventListener("submit", async e => {
    const form = e.target, attribute = name => e.submitter?.getAttribute("form" + name) ?? form.getAttribute(name);
    if (attribute("method") !== "post" || form.matches("#login")) return;
    e.preventDefault();
    if (form.hasAttribute("aria-busy")) return;
    form.setAttribute("aria-busy", "true");
    let content, answer;
    try {
      answer = await fetch(attribute("action") ?? location.href, {
        method: "POST", redirect: "manual", headers: { "Kelpie-Dialog": "1" }, body: new URLSearchParams(new FormData(form, e.submitter)),
      });
      const hasInput = form.matches("#job-form"), wantsLogin = isRedirect(answer) || answer.headers.get("Location")?.startsWith(base + "/login");
      if (hasInput && wantsLogin) content = $("#no-login").content.cloneNode(true);
      else if (leadsAway(answer)) return follow(answer); // the form stays busy while the next page loads
      const page = await parse(answer);
      if (hasInput && $("#job-form", page)) return showRefusal(form, $("#job-form", page));
      content ??= $("#ask", page);
    } catch { /* the dialog says that there was no answer */ }
    form.removeAttribute("aria-busy");
    const hasFailed = !content || answer.status >= 500;
    content ??= $("#no-answer").content.cloneNode(true);
    // The action may have happened. The question stays with its key, so that the user can safely send it again.
    if (hasFailed && form.matches("#ask") && !$("#ask-refusal", content)) return $("#ask-refusal", form).textContent = $("p", content).textContent;
    $("#dialog").close();
    $("#dialog").replaceChildren(content);
    $("#dialog").showModal();
  });

  const step = by => {
    const rows = all("tbody tr, .groups > li"), at = rows.indexOf($(".here")), next = rows[Math.max(0, Math.min(rows.length - 1, at + by))];
    document.activeElement.blur();
    $("a", next)?.focus({ preventScroll: true });
    rows[at]?.classList.remove("here");
    next?.classList.add("here");
    next?.scrollIntoView({ block: "nearest" });
  };
  const keys = {
    "/": () => $(".find input")?.focus(),
    "?": () => $("#keys").showModal(),
    j: () => step(1),
    k: () => step(-1),
    x: () => $(".here input[type=checkbox]")?.click(),
  };
  let before = "";
  addEventListener("keydown", e => {
    if (e.ctrlKey || e.metaKey || e.altKey || $("dialog[open]")) return;
    if (e.key === "Escape") {
      $(".here")?.classList.remove("here");
      for (const box of all("[data-live] input:checked:not([checked])")) if (box.checked) box.click();
      getSelection().removeAllRanges();
      return document.activeElement.blur();
    }
    if (settings[shortcuts] === "off" || e.target.matches("input:not([type=checkbox]), select, textarea")) return;
    const tab = before === "g" && all(".top nav a").find(a => a.dataset.page[0] === e.key);
    before = e.key;
    if (tab) return tab.click();
    if (keys[e.key]) { e.preventDefault(); keys[e.key](); }
  });

  addEventListener("click", e => {
    const on = s => e.target.closest(s);
    if (on("[data-theme-next]")) {
      const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
      settings[theme] = root.dataset.theme = dark ? "light" : "dark";
    }
    if (on("dialog [data-close]")) { e.preventDefault(); on("dialog").close(); }
    if (on("[data-keys]")) keys["?"]();
    if (on("#use-keys")) settings[shortcuts] = e.target.checked ? "on" : "off";
    const copy = on("[data-copy]");
    if (copy) navigator.clipboard.writeText(document.getElementById(copy.dataset.copy).textContent).then(() => say("Copied."), () => say("The browser refused to copy."));
  });

  // The caption of a chart shows the numbers of the bar under the pointer.
  const describeBar = () => {
    for (const caption of all(".tell[data-rest]")) caption.textContent = $("g[data-t]:hover", caption.parentNode)?.dataset.t ?? caption.dataset.rest;
  };
  addEventListener("pointerover", describeBar);
})();
