// A tour of the TypeScript SDK. tour.go and tour.py take the same steps: see README.md.
import { readFileSync } from 'node:fs';
import { env } from 'node:process';
import { createClient } from 'qed-client';

// Connect. The API key is bound to a tenant, so every call is limited to that tenant.
const log = createClient({
  endpoints: [env.QED_ENDPOINT],
  trust: readFileSync(env.QED_TRUST, 'utf8'),
  apiKey: env.ACME_KEY,
});

// Record who did what. The idempotency key makes the call safe to repeat.
const recorded = await log.record(
  { action: 'invoice.paid', actor: { id: 'usr_81' } },
  { idempotencyKey: 'acme/tour/paid' },
);
console.log('recorded:', recorded.version, recorded.verdict.status);

// Append several payloads atomically, each with its labels.
const added = await log.addBulk(['invoice 7 sent', 'invoice 8 sent'], {
  labels: [['invoice:7'], ['invoice:8']],
  idempotencyKey: 'acme/tour/sent',
});
const [first, last] = added.versions;
console.log('added:', first, last);

// List the trail, oldest first. An erased event stays in it, without its payload.
for await (const event of log.list({ to: last })) {
  console.log('listed:', event.version, event.payloadStatus, event.payload?.length ?? 0, 'bytes');
}

// Let the node search. The matches are authentic, but others may be missing.
const matches = log.quickSearch('sent', { from: first, order: 'asc', limit: 10 });
for await (const event of matches) {
  console.log('matched:', event.version, event.text);
}
console.log('quick search:', matches.status.verdict.status);

// Find the events with a label, and prove that none was skipped.
const found = log.findByLabel('invoice:7');
for await (const event of found) {
  console.log('labelled:', event.version, event.text);
}
console.log('label query:', found.count, found.verdict.status);

// Show the codes of what that query did not check.
for (const code of found.verdict.notChecked) {
  console.log('not checked:', code);
}

// Prove that one payload is in the log, and that another is not.
for (const payload of ['invoice 8 sent', 'invoice 9 sent']) {
  const membership = await log.membership(payload);
  if (membership.exists) {
    console.log('in the log:', payload, 'at version', membership.version);
  } else {
    console.log('not in the log:', payload);
  }
}

// Prove that the log only grew between two versions.
const grown = await log.incremental(recorded.version, last);
console.log('only grew:', grown.start, grown.end, grown.verdict.status);
