"use strict";
// Everything works without this file. It shows the command line of a form while the form is filled in, copies commands,
// colors JSON, opens records in their list, shows the sample under the pointer, stacks wide tables on a phone, and loads pages
// again that show what happens now. Data of clients enters the page only as text nodes, or as HTML that the server has escaped.

for (const form of document.querySelectorAll("form[data-command]")) {
	const shown = form.querySelector(".command code");
	if (!shown) continue; // no command does what the form does
	let timer, sent = 0;
	form.addEventListener("input", () => {
		clearTimeout(timer);
		timer = setTimeout(async () => {
			const fields = new URLSearchParams(new FormData(form)), mine = ++sent;
			fields.set("do", "command");
			fields.delete("password");
			const response = await fetch(form.action, {method: "POST", body: fields}).catch(() => null);
			if (response && response.ok && mine === sent) shown.textContent = await response.text();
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

function element(name, properties) { return Object.assign(document.createElement(name), properties); }

// A string may lack its closing quote, because lists show only the beginning of a value.
const jsonToken = /("(?:[^"\\]|\\.)*"?)(\s*:)?|-?\d[\d.eE+-]*|true|false|null/g;
function colorJSON(within) {
	for (const code of within.querySelectorAll(".data code, pre:not(.compared)")) {
		const text = code.textContent;
		if (!/^\s*[{[]/.test(text) || text.length > 65536) continue;
		const colored = new DocumentFragment();
		let end = 0;
		for (const match of text.matchAll(jsonToken)) {
			const token = match[1] || match[0], className = match[2] ? "json-key" : match[1] ? "json-text" : "json-word";
			colored.append(text.slice(end, match.index), element("span", {className, textContent: token}));
			end = match.index + token.length;
		}
		code.replaceChildren(colored, text.slice(end));
	}
}

// An open record is a part of the record's own page, in a row below the record.
function offerRecords(within) {
	for (const link of within.querySelectorAll("a[data-record-link]")) {
		const row = link.closest("tr"), value = row.querySelector(".value");
		const button = element("button", {type: "button", className: "plain opens", ariaLabel: "Show the whole record", ariaExpanded: "false"});
		value.prepend(button);
		value.addEventListener("click", async event => {
			if (event.target !== button && !getSelection().isCollapsed) return; // the person selects text
			const isOpen = button.ariaExpanded === "true";
			button.ariaExpanded = String(!isOpen);
			if (isOpen) return row.nextElementSibling.remove();
			const opened = element("tr", {className: "opened"}), cell = opened.appendChild(element("td", {colSpan: row.cells.length, textContent: "Loading…"}));
			row.after(opened);
			const text = await fetch(link.href).then(response => response.text()).catch(() => "");
			const part = new DOMParser().parseFromString(text, "text/html").querySelector("[data-record], [role=alert]");
			cell.replaceChildren(part || "The record cannot be loaded.");
			colorJSON(cell);
		});
	}
}

// "Select all" also selects the matches on other pages. A choice of single rows ends that.
function offerSelection(within) {
	const cell = within.querySelector("[data-select-all]");
	if (!cell) return;
	const selectAll = cell.appendChild(element("input", {type: "checkbox", ariaLabel: "Select all"})), form = selectAll.form;
	form.addEventListener("change", ({target}) => {
		if (target.name === "record") selectAll.checked = form.elements.all.checked = false;
		else if (target === selectAll || target.checked) {
			for (const box of form.querySelectorAll("[type=checkbox]")) box.checked = target.checked;
		}
	});
}

// A time or an offset has no effect with a start such as "Newest", so each of the two fields adjusts the other.
for (const start of document.querySelectorAll("select[data-from]")) {
	const at = start.form.elements.at, takesValue = () => ["offset", "before", "time"].includes(start.value);
	let isGuessed = false;
	start.addEventListener("input", () => {
		isGuessed = false;
		if (!takesValue()) at.value = "";
	});
	at.addEventListener("input", () => {
		isGuessed ||= !takesValue();
		if (isGuessed) start.value = !at.value ? start.options[0].value : /^\d{1,12}$/.test(at.value.trim()) ? "offset" : "time";
	});
}

function offerSamples(within) {
	for (const figure of within.querySelectorAll("figure[data-samples]")) {
		const samples = figure.dataset.samples.split("|"), picture = figure.querySelector("svg"), caption = figure.querySelector("small");
		const usual = caption.textContent, pointer = picture.appendChild(document.createElementNS(picture.namespaceURI, "path"));
		pointer.setAttribute("class", "pointer");
		const show = event => {
			const box = picture.getBoundingClientRect();
			const x = Math.round(Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1) * (samples.length - 1));
			caption.textContent = samples[x];
			pointer.setAttribute("d", `M${x} 0V100`);
		};
		picture.addEventListener("pointermove", show);
		picture.addEventListener("pointerdown", show);
		picture.addEventListener("pointerleave", event => {
			if (event.pointerType === "touch") return; // the finger has covered the value
			caption.textContent = usual;
			pointer.removeAttribute("d");
		});
	}
}

// The class stacks the cells on a narrow screen, and narrows them on a wide one; see console.css.
function stackWideTables(within) {
	for (const frame of within.querySelectorAll(".table:not(.stacks, .cards)")) {
		if (frame.scrollWidth <= frame.clientWidth && !frame.matches(".records")) continue;
		const table = frame.querySelector("table");
		const labels = [...table.tHead.rows[0].cells].map(heading => heading.querySelector(".unseen") ? "" : heading.textContent);
		for (const row of table.tBodies[0].rows) {
			if (row.cells.length < labels.length) continue; // a note that spans columns
			labels.forEach((label, i) => { if (label) row.cells[i].dataset.label = label; });
		}
		frame.classList.add("cards");
	}
}
addEventListener("resize", () => stackWideTables(document));

// In a form for settings, each row of the present settings can add its line to the form.
for (const row of document.querySelector("textarea[name=reset]") ? document.querySelectorAll("tr[data-setting]") : []) {
	const {setting, value = "", changed} = row.dataset;
	const offer = (textContent, name, line, selected) => {
		const field = document.querySelector(`textarea[name=${name}]`);
		row.lastElementChild.append(element("button", {type: "button", className: "plain", textContent, ariaLabel: `${textContent} ${setting}`, onclick() {
			field.value = (field.value.trim() + "\n" + line).trim();
			field.focus();
			field.setSelectionRange(field.value.length - selected, field.value.length);
			field.dispatchEvent(new Event("input", {bubbles: true}));
		}}));
	};
	offer("Change", "set", `${setting}=${value}`, value.length);
	if (changed !== undefined) offer("Reset", "reset", setting, 0);
}

function enhance(within) {
	for (const step of [offerCopies, colorJSON, offerRecords, offerSelection, offerSamples, stackWideTables]) step(within);
}
enhance(document);

const fresh = document.querySelector("[data-refresh]");
let refreshedAt = new Date();

// A refresh would close what the person has opened, and drop a selection. The page then keeps its old figures, and says so.
// Otherwise it could call a cluster healthy all through an outage.
const pausedNote = element("p", {className: "note warn paused", role: "status", hidden: true});
function showPaused(isPaused) {
	pausedNote.hidden = !isPaused;
	if (isPaused) pausedNote.replaceChildren(`Paused while a part of the page is open or selected. It shows the state of ${refreshedAt.toISOString().slice(11, 19)} UTC. `,
		element("a", {href: "", textContent: "Refresh"}));
}
function isInUse() {
	const hasFocus = fresh.contains(document.activeElement) && !document.activeElement.matches(".opens, summary:not(:focus-visible)");
	return hasFocus || !getSelection().isCollapsed || fresh.querySelector("details[open], .opened, input:checked, .pointer[d]:is(svg:hover *)") !== null;
}
async function refresh() {
	if (document.hidden) return;
	if (isInUse()) return showPaused(true);
	const address = new URL(location.href);
	if (fresh.dataset.shown) address.searchParams.set("shown", fresh.dataset.shown);
	const response = await fetch(address, {signal: AbortSignal.timeout(30000)}).catch(() => null);
	const text = response && response.ok ? await response.text().catch(() => null) : null;
	document.querySelector("[data-stale]").hidden = text !== null;
	const next = text && new DOMParser().parseFromString(text, "text/html").querySelector("[data-refresh]");
	showPaused(isInUse());
	if (isInUse() || text === null) return;
	refreshedAt = new Date();
	if (!next) return;
	const scrolled = [...fresh.querySelectorAll(".table")].map(t => t.scrollLeft);
	fresh.replaceChildren(...next.childNodes);
	fresh.querySelectorAll(".table").forEach((t, i) => { t.scrollLeft = scrolled[i] || 0; });
	fresh.dataset.shown = next.dataset.shown || "";
	enhance(fresh);
}
function refreshLater() { setTimeout(() => refresh().finally(refreshLater), fresh.dataset.refresh * 1000); }
if (fresh) {
	fresh.after(pausedNote);
	refreshLater();
	document.addEventListener("visibilitychange", refresh); // a hidden tab has not been refreshed
}

// A page of a search ends after a short time. This loads the next ones and adds their records, until the list is full. A live
// search does not end, and keeps its newest matches.
function continueSearch(search) {
	const maxLiveRows = 2000, isLive = "shown" in search.dataset, rows = search.querySelector("tbody");
	const part = name => search.querySelector(`[data-${name}]`);
	const hasMore = () => "continues" in part("status").dataset && (isLive || rows.rows.length < search.dataset.search);
	const button = element("button", {type: "button"});
	let running = null;
	async function loadPage(signal) {
		const address = isLive ? `${location.search}&${part("status").dataset.counts}&shown=${encodeURIComponent(search.dataset.shown)}` : part("next").firstChild.href;
		const response = await fetch(address, {signal});
		if (response.status === 204) return delete part("status").dataset.continues;
		const next = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("[data-search]");
		const found = next.querySelector("tbody");
		colorJSON(found);
		offerRecords(found);
		part("status").replaceWith(next.querySelector("[data-status]"));
		if (isLive) {
			search.dataset.shown = next.dataset.shown;
			rows.prepend(...found.rows);
			while (rows.rows.length > maxLiveRows) rows.deleteRow(-1);
			if (rows.rows.length === maxLiveRows) part("status").append(element("p", {className: "note warn", textContent: `The list has only the newest ${maxLiveRows} matches.`}));
		} else {
			rows.append(...found.rows);
			part("next").replaceWith(next.querySelector("[data-next]") || "");
		}
		part("rows").hidden = !rows.rows.length;
		if (rows.rows.length) search.querySelector(".empty")?.remove();
		search.querySelector(".records").classList.remove("cards");
		stackWideTables(search);
	}
	async function run() {
		const {signal} = running = new AbortController();
		button.textContent = "Stop";
		for (let isLoaded = true; isLive || isLoaded && hasMore();) {
			if (!isLoaded || !hasMore()) await new Promise(wake => setTimeout(wake, 2000));
			isLoaded = await loadPage(signal).then(() => true, () => false);
			document.querySelector("[data-stale]").hidden = isLoaded || signal.aborted;
		}
		running = null;
		button.textContent = "Continue";
		if (!hasMore()) button.remove();
	}
	button.addEventListener("click", () => running ? running.abort() : run());
	if (!isLive) search.prepend(button);
	run();
}
document.querySelectorAll("[data-search]").forEach(continueSearch);

// The second click of a double click would write the records again.
document.addEventListener("click", e => {
	if (e.detail > 1 && e.target.closest("form[method=post] button")) e.preventDefault();
});

document.addEventListener("keydown", e => {
	const field = document.querySelector("[data-focus]");
	if (e.key !== "/" || !field || /^(INPUT|TEXTAREA|SELECT)$/.test(e.target.tagName)) return;
	e.preventDefault();
	field.focus();
	field.select();
});
