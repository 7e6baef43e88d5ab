// The settings page. Each section loads by itself, because the stream's status needs no log.
import { call, customer } from './call.js';

const REFRESH_MS = 2_000;
const FILES = { csv: 'CSV', verifiable: 'a verifiable file', proof: 'a proof' };
const $ = (selector) => document.querySelector(selector);
const local = (time) => new Date(time).toLocaleString();

/** A disabled fieldset is hidden, and is not submitted. */
function showKind() {
  const kind = $('[name=kind]').value;
  for (const fields of document.querySelectorAll('[data-kinds]'))
    fields.disabled = !fields.dataset.kinds.includes(kind);
  $('[name=url]').placeholder = kind === 'http' ? 'https://siem.example/events' : 's3://bucket/prefix';
  $('[name=url]').pattern = kind === 'http' ? 'https?://.+' : 's3://.+';
}

function fillStreamForm({ saved, names, principal, externalId }) {
  for (const [name, value] of Object.entries(saved)) $(`[name=${name}]`).value = value;
  if (saved.region) $('[name=kind]').value = saved.roleArn ? 'role' : 'keys';
  $('[name=names]').checked = names;
  const statement = {
    Effect: 'Allow',
    Principal: { AWS: principal },
    Action: 'sts:AssumeRole',
    Condition: { StringEquals: { 'sts:ExternalId': externalId } },
  };
  $('#trust-policy').textContent = JSON.stringify({ Version: '2012-10-17', Statement: statement }, null, 2);
  showKind();
}

function showStream({ state, message, lastDeliveryAt, ...settings }) {
  // A refresh leaves alone what the user has entered.
  if ($('#trust-policy').textContent === '') fillStreamForm(settings);
  $('#remove').disabled = state === 'off';
  $('#stream [role=status]').dataset.state = state;
  return lastDeliveryAt ? `${message} Last delivery: ${local(lastDeliveryAt)}.` : message;
}

function showPlan({ plans, days }) {
  const optionOf = (plan) =>
    new Option(`${plan.name}: ${plan.days} days`, plan.name, false, plan.days === days);
  if ($('[name=plan]').length === 0) $('[name=plan]').append(...plans.map(optionOf));
  return days === 0 ? 'New events are kept forever.' : `New events are kept for ${days} days.`;
}

function showReaders({ events }) {
  const items = events.map(({ time, who, action, file }) => {
    const what =
      action === 'trail.viewed'
        ? 'viewed the trail'
        : `exported ${file.count} ${file.count === 1 ? 'event' : 'events'} as ${FILES[file.format]}`;
    return Object.assign(document.createElement('li'), { textContent: `${local(time)}: ${who} ${what}` });
  });
  $('#readers ul').replaceChildren(...items);
  return events.length > 0 ? 'The latest visits and exports:' : 'Nobody has viewed the trail yet.';
}

async function keepCurrent(section, show) {
  const status = $(`#${section} [role=status]`);
  let text;
  try {
    text = show(await call('GET', section));
  } catch (error) {
    delete status.dataset.state;
    text = error.message;
  }
  // A screen reader would announce even an unchanged text.
  if (status.textContent !== text) status.textContent = text;
  setTimeout(() => void keepCurrent(section, show), REFRESH_MS);
}

async function change(method, section, body) {
  const output = $(`#${section} output`);
  output.textContent = 'Saving…';
  try {
    output.textContent = (await call(method, section, body)).message;
  } catch (error) {
    output.textContent = error.message;
  }
}

for (const section of ['stream', 'plan']) {
  $(`#${section} form`).onsubmit = (event) => {
    event.preventDefault();
    return change('PUT', section, Object.fromEntries(new FormData(event.target)));
  };
}
$('[name=kind]').onchange = showKind;
$('#remove').onclick = () => change('DELETE', 'stream');
$('#back').search = new URLSearchParams({ customer });
$('h1').textContent = `${(await call('GET', 'overview')).name} settings`;
await Promise.all([
  keepCurrent('stream', showStream),
  keepCurrent('plan', showPlan),
  keepCurrent('readers', showReaders),
]);
