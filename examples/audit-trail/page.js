// The application's page. It needs no bundler, and would be the same with any other backend.
import { call, customer } from './call.js';
import { mountViewer } from './qed-viewer.js';

const ACTIONS = {
  'document.shared': 'shared a document',
  'document.updated': 'changed a document',
  'document.deleted': 'deleted a document',
  'user.signed_in': 'signed in',
  'user.removed': 'removed a member',
  'user.deleted': 'deleted a user',
  'api_key.revoked': 'revoked an API key',
  'plan.changed': 'changed the plan',
  'stream.saved': 'saved the stream',
  'stream.removed': 'removed the stream',
  'trail.viewed': 'viewed the trail',
  'trail.exported': 'exported the trail',
};
const $ = (selector) => document.querySelector(selector);
let viewer;

async function showCustomer() {
  const { name, accent, users, keys, documents, formerMembers } = await call('GET', 'overview');
  $('h1').textContent = `${name} documents`;
  fill($('#user'), [...users, ...keys]);
  fill($('#document'), documents);
  fill($('#member'), users);
  fill($('#key'), keys);
  fill($('#former'), formerMembers);
  for (const button of document.querySelectorAll('[data-needs]'))
    button.disabled = button.dataset.needs.split(' ').some((id) => $(`#${id}`).disabled);
  $('ol').replaceChildren();

  viewer?.unmount();
  viewer = mountViewer($('#audit-trail'), {
    link: async () => (await call('POST', 'audit/link')).link,
    names: (ids) => call('POST', 'audit/names', { ids }),
    people: (text) => call('POST', 'audit/people', { text }),
    actors: () => call('POST', 'audit/actors'),
    actions: ACTIONS,
    actorTypes: { api_key: 'API key' },
    title: `${name} activity`,
    accent,
    // The page's address holds the filter and the open event, so a view survives a reload and can be shared.
    filter: new URLSearchParams(location.search),
    onFilter: (filter) => history.replaceState(null, '', `?${new URLSearchParams({ customer, ...filter })}`),
    // The filter stays out of the log, because the reader may have typed a name.
    onExport: ({ format, count }) =>
      report(call('POST', 'audit/exports', { format, count }).then(({ message }) => message)),
  });
}

function fill(select, rows) {
  select.replaceChildren(...rows.map(({ id, name }) => new Option(name, id, false, id === select.value)));
  select.disabled = rows.length === 0;
}

async function change(method, path) {
  const { message } = await call(method, path);
  await showCustomer();
  return message;
}

async function showHistory() {
  const { name, events } = await call('GET', `documents/${$('#document').value}/history`);
  const items = events.map(({ time, who, action = '' }) => {
    const item = document.createElement('li');
    item.textContent = `${new Date(time).toLocaleString()}: ${who} ${ACTIONS[action] ?? action}`;
    return item;
  });
  $('ol').replaceChildren(...items);
  return events.length > 0 ? `History of ${name}:` : `${name} has no history yet.`;
}

async function report(work) {
  $('output').textContent = await work.catch((error) => error.message);
}

$('#share').onclick = () =>
  report(change('POST', `documents/${$('#document').value}/share?user=${$('#user').value}`));
$('#status').onclick = () =>
  report(change('POST', `documents/${$('#document').value}/status?user=${$('#user').value}`));
$('#delete').onclick = () => report(change('DELETE', `documents/${$('#document').value}`));
$('#remove').onclick = () => report(change('DELETE', `users/${$('#member').value}`));
$('#revoke').onclick = () => report(change('DELETE', `keys/${$('#key').value}`));
$('#forget').onclick = () => report(change('DELETE', `former-members/${$('#former').value}`));
$('#history').onclick = () => report(showHistory());
$('#settings').search = new URLSearchParams({ customer });
await report(showCustomer());
