// A visible page is refetched every 2 s, or at the interval that the server sets. It is patched in
// place, which preserves focus, selection and scroll position.
"use strict";

const main = document.getElementById("main"), lost = document.getElementById("lost");
let known = "", due = 0, pause = 2, asking = null, updated = new Date();

async function refresh() {
  clearTimeout(due);
  asking?.abort();
  const ask = asking = new AbortController();
  if (!document.hidden && !main.querySelector("[data-still], .records [open]")) {
    const late = setTimeout(() => ask.abort(), 10000);
    try {
      const answer = await fetch(location.href, { headers: { "Barnabas-Part": "main", "If-None-Match": known }, cache: "no-store", signal: ask.signal });
      if (answer.status === 401) location.reload();
      const failed = answer.status >= 500;
      const page = answer.status === 304 ? null : new DOMParser().parseFromString("<main>" + await answer.text() + "</main>", "text/html"); // the wrapper keeps leading whitespace, so that node positions match
      const isOurs = answer.headers.has("Barnabas-Pause") || answer.headers.has("ETag"); // not a proxy's own page
      const showsError = main.querySelector(".alone");
      if (page && (!isOurs || (failed && !showsError))) { // old content is worth more than an error
        warnOutdated((isOurs && page.querySelector(".lead")?.textContent) || `The server responded with status ${answer.status}.`);
      } else {
        if (page) children(main, page.body.firstChild);
        known = answer.headers.get("ETag") ?? "";
        updated = new Date();
        showBanner(answer.headers.get("Barnabas-Stale") ?? "");
      }
      pause = Number(answer.headers.get("Barnabas-Pause") ?? 2);
    } catch {
      if (ask !== asking) return; // superseded by a newer request
      warnOutdated("Connection to this node lost.");
    }
    clearTimeout(late);
  }
  if (ask === asking) due = setTimeout(refresh, 1000 * pause);
}

function warnOutdated(reason) {
  showBanner(`This page is out of date: it was last updated at ${updated.toLocaleString()}. ${reason}`);
}

// showBanner hides the banner if text is empty. It leaves unchanged text alone, which a screen reader would repeat.
function showBanner(text) {
  if (lost.firstChild.textContent !== text) lost.firstChild.textContent = text;
  lost.hidden = !text;
}

// children patches the child nodes of one element to match those of another.
function children(old, now) {
  const were = [...old.childNodes], are = [...now.childNodes];
  are.forEach((is, i) => i < were.length ? become(were[i], is) : old.append(is));
  were.slice(are.length).forEach(gone => gone.remove());
}

function become(old, now) {
  if (old.nodeName !== now.nodeName) return old.replaceWith(now);
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== now.data) old.data = now.data;
    return;
  }
  for (const { name } of [...old.attributes]) if (!now.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value && name !== "open") old.setAttribute(name, value);
  children(old, now);
}

// A search is a chain of requests. Each adds its matches to the list and links to the next.
const nextStep = "#search [rel=next][data-resume]";
let searching = null;

async function resumeSearch(link) {
  if (!link || searching) return;
  const status = document.getElementById("search"), stop = status.querySelector("button");
  const { signal } = searching = new AbortController();
  stop.hidden = false;
  try {
    for (; link; link = main.querySelector(nextStep)) {
      const response = await fetch(link.href, { headers: { "Barnabas-Part": "main" }, cache: "no-store", signal });
      const page = new DOMParser().parseFromString(await response.text(), "text/html"), step = page.getElementById("search");
      if (!step) throw new Error(page.querySelector(".lead")?.textContent ?? response.statusText);
      main.querySelector(".records").append(...page.querySelectorAll(".records > li"));
      step.querySelector("button").hidden = false;
      children(status, step);
    }
  } catch (error) {
    if (!signal.aborted) Object.assign(status.querySelector(".wrong"), { hidden: false, textContent: "The search was interrupted: " + error.message });
  }
  stop.hidden = true;
  searching = null;
}

main.addEventListener("click", event => {
  if (!event.target.matches("#search button, #search [data-resume]")) return;
  event.preventDefault();
  document.getElementById("search").focus(); // the control is about to be hidden
  if (event.target.matches("button")) searching?.abort();
  else resumeSearch(event.target);
});
resumeSearch(main.querySelector(nextStep));

// Filters apply as the user types.
main.addEventListener("input", event => {
  const form = event.target.closest("form[data-live]");
  if (!form) return;
  history.replaceState(null, "", "?" + new URLSearchParams(new FormData(form)));
  refresh();
});

// The response to a form takes an address that is safe to load again, so that a reload or the back button
// submits nothing. The address leaves out a record's content, which the history entry keeps instead.
const changeForm = main.querySelector(".change form");
if (main.dataset.address) {
  const fields = [...changeForm?.elements ?? []].filter(field => field.name && field.matches("textarea, input:not([type=password], [type=checkbox])"));
  history.replaceState(Object.fromEntries(fields.map(field => [field.name, field.value])), "", main.dataset.address);
} else if (changeForm && history.state) {
  for (const field of changeForm.querySelectorAll("textarea, input:not([type])")) field.value = history.state[field.name] ?? field.value;
}

// A form shows the help of the chosen setting.
function showHint() {
  for (const hint of main.querySelectorAll("[data-hint]")) hint.hidden = hint.dataset.hint !== changeForm.elements.setting.value;
}
changeForm?.addEventListener("change", event => {
  showHint();
  if (event.target.name !== "setting") return;
  // The value of the previous setting may be in another unit.
  changeForm.elements.value.value = main.querySelector("[data-hint]:not([hidden])")?.dataset.current ?? "";
});
addEventListener("pageshow", showHint); // the browser may have restored an earlier choice

document.addEventListener("keydown", event => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea")) return;
  const search = main.querySelector("input[type=search]");
  if (search) event.preventDefault();
  search?.focus();
});

document.addEventListener("visibilitychange", refresh);
due = setTimeout(refresh, 2000);
