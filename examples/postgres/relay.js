// Relays events of committed PostgreSQL transactions to the log, exactly once and in commit order.
// Run one relay per database. It is safe to stop at any time.
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { createClient } from 'qed-client';

const { DATABASE_URL, QED_URL = 'http://127.0.0.1:8800', QED_VKEY, QED_API_KEY } = process.env;
const log = createClient({
  endpoints: [QED_URL],
  trust: QED_VKEY,
  apiKey: QED_API_KEY,
  allowIncomplete: true,
});

const SLOT = `(SELECT 'audit_' || oid FROM pg_database WHERE datname = current_database())`;
const PEEK = `SELECT lsn, data FROM pg_logical_slot_peek_binary_changes(${SLOT}, $1, 1000,
  'proto_version', '1', 'publication_names', 'audit', 'messages', 'true')`;
const [BEGIN, MESSAGE, COMMIT] = Buffer.from('BMC');
const PREFIX = Buffer.from('audit\0');

/** The slot also yields the messages of other applications. Type, flags and LSN take 10 bytes. */
const isEvent = ({ data }) => data[0] === MESSAGE && PREFIX.equals(data.subarray(10, 10 + PREFIX.length));

/** A commit message has the microseconds since 2000 after its type, flags and two LSNs. */
function commitTimeOf({ data }) {
  const microseconds = data.readBigInt64BE(18);
  const time = new Date(Date.UTC(2000, 0) + Number(microseconds / 1000n));
  return time.toISOString().replace('Z', `${String(microseconds % 1000n).padStart(3, '0')}Z`);
}

/** The LSN and time make the event unique. LSNs repeat on other servers, and after a restore. */
function eventOf({ lsn, data }, time) {
  // The content follows the prefix and a 4-byte length.
  const content = new TextDecoder('utf-8', { fatal: true }).decode(data.subarray(14 + PREFIX.length));
  const [, salt, event] = /^([0-9a-f]{32})(.*)$/s.exec(content) ?? [];
  if (!salt) throw new Error('a message was not written by audit()');
  return {
    text: `{"lsn":"${lsn}","time":"${time}","salt":"${salt}","event":${event}}`,
    labels: JSON.parse(event)?.labels ?? [],
  };
}

/** After a restart, the log may contain transactions that were not confirmed to the database. */
let isRecovering = true;

/** Checks every event, because a batch may be only partly logged. */
async function withoutLogged(events) {
  try {
    const logged = await log.memberships(
      events.map(({ text }) => text),
      { tenant: null },
    );
    return events.filter((_, index) => logged.events[index] === null);
  } catch (error) {
    if (error.code === 'log-empty') return events;
    throw error;
  }
}

async function add(batch) {
  const events = isRecovering ? await withoutLogged(batch) : batch;
  if (events.length === 0) return;
  const texts = events.map(({ text }) => text);
  // A deterministic key makes retries idempotent.
  const idempotencyKey = createHash('sha256').update(texts.join()).digest('hex').slice(0, 32);
  const added = await log.addBulk(texts, { labels: events.map(({ labels }) => labels), idempotencyKey });
  // Inclusion is proven, so resending would only duplicate the events.
  if (!added.verified)
    console.error(`logged, but the receipt is incomplete: ${JSON.stringify(added.verdict)}`);
  isRecovering = false;
}

async function addTransaction(messages, commit) {
  const time = commitTimeOf(commit);
  try {
    for (let at = 0; at < messages.length; at += 500)
      await add(messages.slice(at, at + 500).map((message) => eventOf(message, time)));
  } catch (error) {
    throw new Error(`the transaction that ends at ${commit.lsn}: ${error.message}`, { cause: error });
  }
}

/** Logs committed events, then advances the replication slot so that WAL can be recycled. */
async function relay(db) {
  const {
    rows: [now],
  } = await db.query('SELECT pg_current_wal_flush_lsn() AS lsn');
  const { rows } = await db.query(PEEK, [now.lsn]);
  let messages = [];
  for (const row of rows) {
    const [type] = row.data;
    if (type === BEGIN) messages = [];
    if (isEvent(row)) messages.push(row);
    if (type === COMMIT) await addTransaction(messages, row);
  }
  const isAll = rows.length < 1000;
  await db.query(`SELECT pg_replication_slot_advance(${SLOT}, $1)`, [isAll ? now.lsn : rows.at(-1).lsn]);
  if (isAll) await sleep(200);
}

for (;;) {
  const db = new pg.Client(DATABASE_URL);
  // The next query fails too, and is handled there.
  db.on('error', () => undefined);
  try {
    await db.connect();
    for (;;) await relay(db);
  } catch (error) {
    console.error(`not relayed, trying again: ${error.message}`);
    isRecovering = true;
    await db.end().catch(() => undefined);
    await sleep(1000);
  }
}
