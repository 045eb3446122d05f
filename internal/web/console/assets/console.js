"use strict";
// Everything works without this file. It shows the command line of a form while the form is filled in, copies commands,
// and loads pages again that show what happens now.

for (const form of document.querySelectorAll("form[data-command]")) {
	const shown = form.querySelector(".command code");
	let timer, sent = 0;
	form.addEventListener("input", () => {
		clearTimeout(timer);
		timer = setTimeout(async () => {
			const fields = new URLSearchParams(new FormData(form)), mine = ++sent;
			fields.set("do", "command");
			fields.delete("password");
			const answer = await fetch(form.action, {method: "POST", body: fields}).catch(() => null);
			if (answer && answer.ok && mine === sent) shown.textContent = await answer.text();
		}, 200);
	});
}

function offerCopies(within) {
	if (!navigator.clipboard) return;
	for (const button of within.querySelectorAll("button[data-copy]")) {
		button.hidden = false;
		button.addEventListener("click", async () => {
			await navigator.clipboard.writeText(button.parentElement.querySelector("code").textContent);
			button.textContent = "Copied";
			setTimeout(() => { button.textContent = "Copy"; }, 1500);
		});
	}
}
offerCopies(document);

const fresh = document.querySelector("[data-refresh]");
async function refresh() {
	if (document.hidden || !getSelection().isCollapsed || fresh.querySelector("details[open]")) return;
	const address = new URL(location.href);
	if (fresh.dataset.shown) address.searchParams.set("shown", fresh.dataset.shown);
	const answer = await fetch(address).catch(() => null);
	const text = answer && answer.ok ? await answer.text().catch(() => null) : null;
	document.querySelector("[data-stale]").hidden = text !== null;
	const next = text && new DOMParser().parseFromString(text, "text/html").querySelector("[data-refresh]");
	// The focus of the keyboard stays where it is.
	if (!next || fresh.contains(document.activeElement)) return;
	const scrolled = [...fresh.querySelectorAll(".table")].map(t => t.scrollLeft);
	fresh.replaceChildren(...next.childNodes);
	fresh.querySelectorAll(".table").forEach((t, i) => { t.scrollLeft = scrolled[i] || 0; });
	fresh.dataset.shown = next.dataset.shown || "";
	offerCopies(fresh);
}
function refreshLater() { setTimeout(() => refresh().finally(refreshLater), fresh.dataset.refresh * 1000); }
if (fresh) refreshLater();

document.addEventListener("keydown", e => {
	const field = document.querySelector("[data-focus]");
	if (e.key !== "/" || !field || /^(INPUT|TEXTAREA|SELECT)$/.test(e.target.tagName)) return;
	e.preventDefault();
	field.focus();
	field.select();
});
