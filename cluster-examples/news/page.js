// Runs in both pages. Each page has a <template> for each type of event.
new EventSource('feed').onmessage = (message) => {
  const { id, parentId, type, data } = JSON.parse(message.data);
  if (type === 'article') document.querySelector('#articles').prepend(render(type, id, data));
  if (type === 'comment')
    document
      .getElementById(parentId)
      ?.querySelector('ul')
      .append(render(type, id, data));
};

function render(type, id, data) {
  const values = JSON.parse(data);
  const element = document.getElementById(type).content.firstElementChild.cloneNode(true);
  element.id = id;
  // textContent never interprets markup.
  for (const slot of element.querySelectorAll('[data-field]')) slot.textContent = values[slot.dataset.field];
  return element;
}

document.addEventListener('submit', async (event) => {
  event.preventDefault();
  const form = event.target;
  const body = JSON.stringify({ ...Object.fromEntries(new FormData(form)), articleId: form.closest('article')?.id });
  event.submitter.disabled = true;
  try {
    const response = await fetch('submit', { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    if (!response.ok) throw new Error(await response.text());
    form.reset();
  } catch (error) {
    form.querySelector('output').value = error.message;
  }
  event.submitter.disabled = false;
});

const topics = await (await fetch('topics')).json();
document.querySelector('#topics').textContent = topics.join(' · ');
document.querySelector('select')?.append(...topics.map((topic) => new Option(topic)));
