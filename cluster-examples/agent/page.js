const log = /** @type {HTMLElement} */ (document.querySelector('[role=log]'));
const form = /** @type {HTMLFormElement} */ (document.querySelector('form'));
const input = /** @type {HTMLInputElement} */ (form.querySelector('input'));
const output = /** @type {HTMLOutputElement} */ (form.querySelector('output'));

// The address holds the chat's id, so a reload follows the same run from its first value.
const chat = new URLSearchParams(location.search).get('chat') ?? crypto.randomUUID();
const query = new URLSearchParams({ chat });
history.replaceState(null, '', `?${query}`);

new EventSource(`feed?${query}`).onmessage = ({ data }) => {
  const { id, role, text, token, call } = JSON.parse(data);
  // append() and textContent never interpret markup.
  if (token !== undefined) return document.getElementById(id)?.append(token);
  // A reply that starts again after a crash has the same id, and replaces its text.
  const line = document.getElementById(id) ?? log.appendChild(document.createElement('p'));
  Object.assign(line, { id: id ?? '', className: role, textContent: text });
  if (role === 'question')
    line
      .appendChild(document.createElement('span'))
      .append(answerButton('Approve', call, true), answerButton('Refuse', call, false));
  if (role === 'tool') log.querySelector('span')?.remove();
};

/**
 * @param {string} label
 * @param {string} call
 * @param {boolean} isApproved
 */
function answerButton(label, call, isApproved) {
  const button = document.createElement('button');
  button.textContent = label;
  button.onclick = () => post('approval', { call, isApproved });
  return button;
}

// A message keeps its id until it is edited, so sending it again after an error cannot duplicate it.
let messageId = crypto.randomUUID();
input.oninput = () => {
  messageId = crypto.randomUUID();
};
form.onsubmit = async (event) => {
  event.preventDefault();
  const id = messageId;
  if ((await post('message', { id, text: input.value })) && id === messageId) form.reset();
};

/**
 * Resolves with whether the request has succeeded, and shows the error if not.
 * @param {string} path
 * @param {object} fields
 */
async function post(path, fields) {
  const body = JSON.stringify({ chat, ...fields });
  try {
    const response = await fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    output.value = await response.text();
    return response.ok;
  } catch (error) {
    output.value = /** @type {Error} */ (error).message;
    return false;
  }
}
