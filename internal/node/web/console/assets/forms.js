"use strict";
// Everything works without this file. It keeps the history of the browser usable after a form, and the input of a form whose
// session has ended.

// No page is cached, so going back to the response to a POST would give the browser's error page. The page that has the form takes
// its place in the history.
if (document.body.dataset.postedFrom) history.replaceState(null, "", document.body.dataset.postedFrom);

// The input of a form stays in this tab until a page has responded to it. If that page is the login or an error, the input stays
// longer, and returns to its form. Passwords and confirmations are never kept, and another user gets nothing.
{
	const key = "unsent form", user = document.querySelector(".who span")?.textContent;
	const keptFields = form => [...form.elements].filter(f => f.name && f.name !== "confirm" && f.matches("textarea, select, input:not([type=password], [type=hidden])"));
	const isBox = field => field.matches("[type=checkbox], [type=radio]");
	const save = unsent => {
		try {
			sessionStorage.setItem(key, JSON.stringify(unsent));
		} catch {} // the storage is full or turned off, and the form must be sent all the same
	};
	document.addEventListener("submit", ({target: form}) => {
		if (form.method !== "post" || !form.closest("main") || form.matches(".login")) return;
		save({user, action: form.getAttribute("action"), values: keptFields(form).map(f => [f.name, isBox(f) ? f.checked && f.value : f.value])});
	});
	const unsent = JSON.parse(sessionStorage.getItem(key));
	if (unsent && "interruption" in document.body.dataset) {
		save({...unsent, wasInterrupted: true});
	} else if (unsent) {
		sessionStorage.removeItem(key);
		const form = [...document.forms].find(f => f.getAttribute("action") === unsent.action);
		for (const field of form && unsent.wasInterrupted && unsent.user === user ? keptFields(form) : []) {
			const values = unsent.values.filter(([name]) => name === field.name).map(([, value]) => value);
			if (isBox(field)) field.checked = values.includes(field.value);
			else if (values.length) field.value = values[0];
			field.dispatchEvent(new Event("input", {bubbles: true}));
		}
	}
}
