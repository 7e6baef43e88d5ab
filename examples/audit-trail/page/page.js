// Verifies that the user's audit trail is complete, then displays it.
import { createClient } from './qed-client.js';

const post = (path, json) =>
  fetch(path, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(json),
  });
const element = (id) => document.getElementById(id);
const euros = new Intl.NumberFormat(undefined, { style: 'currency', currency: 'EUR' });

const name = new URLSearchParams(location.search).get('user') ?? 'alice';
const user = await (await post('/sign-in', { user: name })).json();
element('user').textContent = `Signed in as ${user.name} at ${user.organisation}.`;

// Tokens are short-lived, so every query uses a new one.
async function findEvents() {
  const { url, vkey, label, token, link } = await (await post('/trail', {})).json();
  element('console').href = link;
  // Persist the verified head to detect a rollback between visits.
  const headStore = {
    load: async () => JSON.parse(localStorage.getItem(vkey)) ?? undefined,
    save: async (head) => localStorage.setItem(vkey, JSON.stringify(head)),
  };
  const log = createClient({
    endpoints: [url],
    trust: vkey,
    apiKey: token,
    discover: false,
    headStore,
    allowIncomplete: true,
  });
  return log.find(label, { keepProof: true });
}

let found;

async function showTrail() {
  const rows = [];
  try {
    found = await findEvents();
    for await (const event of found) rows.push(rowOf(event));
    // With allowIncomplete, a withheld payload does not throw; it makes the verdict incomplete.
    if (found.verdict.status === 'verified')
      show('good', `✓ Verified: these are all ${rows.length} events`, rows);
    else show('bad', 'Not verified: the contents of some events are withheld', rows);
  } catch (error) {
    const isFalse = error.kind === 'verification';
    show(
      'bad',
      isFalse
        ? '✗ Something is missing or was changed, so nothing is shown'
        : 'This list cannot be checked now',
    );
    console.error(error);
  }
}

function show(verdict, text, rows = []) {
  element('trail').className = verdict;
  element('verdict').textContent = text;
  element('events').replaceChildren(...rows);
}

function rowOf({ time, text, payload }) {
  const missing = { action: 'content unavailable', target: '', outcome: payload };
  const { action, target, outcome } = payload === 'present' ? JSON.parse(text) : missing;
  const row = element('row').content.cloneNode(true);
  const put = (selector, text) => (row.querySelector(selector).textContent = text);
  put('b', action);
  put('span', target.replace(':', ' '));
  put('time', new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' }));
  put('em', outcome);
  row.querySelector('em').className = outcome;
  return row;
}

async function showResult(request) {
  const response = await request;
  const { balance } = await response.json();
  if (response.ok) element('balance').textContent = `Account ${user.account}: ${euros.format(balance)}`;
  await showTrail();
}

const own = `/accounts/${user.account}`;
element('pay').onclick = () => showResult(post(`${own}/payments`, { amount: 25 }));
element('view').onclick = () => showResult(fetch(own));
element('view-other').onclick = () => showResult(fetch('/accounts/7'));

element('save').onclick = async () => {
  const file = new Blob([await found.save()], { type: 'application/x-ndjson' });
  const link = Object.assign(document.createElement('a'), {
    href: URL.createObjectURL(file),
    download: 'trail.json',
  });
  link.click();
};

await showResult(fetch(own));
