// Runs in both pages. Each page has a <template> for each type of event.
new EventSource('feed').onmessage = (message) => {
  const { id, parentId, type, data } = JSON.parse(message.data);
  if (type === 'article') document.querySelector('#articles')?.prepend(render(type, id, data));
  if (type === 'comment')
    document
      .getElementById(parentId)
      ?.querySelector('ul')
      ?.append(render(type, id, data));
};

/**
 * @param {string} type
 * @param {string} id
 * @param {string} data
 */
function render(type, id, data) {
  const values = JSON.parse(data);
  const template = /** @type {HTMLTemplateElement} */ (document.getElementById(type));
  const element = /** @type {Element} */ (template.content.firstElementChild?.cloneNode(true));
  element.id = id;
  // textContent never interprets markup.
  for (const slot of element.querySelectorAll('[data-field]'))
    slot.textContent = values[slot.getAttribute('data-field') ?? ''];
  return element;
}

document.addEventListener('submit', async (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const button = /** @type {HTMLButtonElement} */ (event.submitter);
  const body = JSON.stringify({ ...Object.fromEntries(new FormData(form)), articleId: form.closest('article')?.id });
  button.disabled = true;
  try {
    const response = await fetch('submit', { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    if (!response.ok) throw new Error(await response.text());
    form.reset();
  } catch (error) {
    const output = /** @type {HTMLOutputElement} */ (form.querySelector('output'));
    output.value = /** @type {Error} */ (error).message;
  }
  button.disabled = false;
});

/** @type {string[]} */
const topics = await (await fetch('topics')).json();
document.querySelector('#topics')?.replaceChildren(topics.join(' · '));
document.querySelector('select')?.append(...topics.map((topic) => new Option(topic)));
