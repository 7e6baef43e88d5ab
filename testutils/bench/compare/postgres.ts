// The alternative to qed: a PostgreSQL table with jsonb, a primary key and three indexes, and
// synchronous commits. Requests use the wire protocol directly: COPY and prepared statements.
import { findPostgres, withPostgres } from '../../e2e/harness/postgres-server.ts';
import { openSocket } from '../load.ts';
import { PAGE_EVENTS, type Store } from '../servers.ts';
import { LABEL_NAMES, textOf } from '../workload.ts';

export interface AuditTable extends Store {
  readonly name: string;
  /** Includes the indexes, but not the write-ahead log. */
  readonly diskBytes: () => number;
}

const SETTINGS = ['fsync=on', 'wal_level=replica', 'shared_buffers=1GB', 'max_wal_size=4GB'];
const SCHEMA = `
  CREATE TABLE audit (id bigserial PRIMARY KEY, at timestamptz DEFAULT now(),
    ${LABEL_NAMES.map((name) => `${name} text COLLATE "C"`).join()}, event jsonb);
  CREATE INDEX ON audit (tenant, id);
  CREATE INDEX ON audit (actor, id);
  CREATE INDEX ON audit (target, id);`;
const COLUMNS = `audit (${LABEL_NAMES.join()}, event)`;
const STATEMENTS = {
  append: `INSERT INTO ${COLUMNS} VALUES ($1, $2, $3, $4, $5) RETURNING id`,
  page: `SELECT id, at, event FROM audit WHERE tenant = $1 ORDER BY id DESC LIMIT ${PAGE_EVENTS}`,
};
const PROTOCOL_3 = 0x3_0000;

const int16 = (value: number): string => String.fromCharCode((value >>> 8) & 0xff, value & 0xff);
const int32 = (value: number): string => int16(value >>> 16) + int16(value);
const frame = (type: string, body = ''): string => `${type}${int32(4 + body.length)}${body}`;
const encode = (frames: string): Buffer => Buffer.from(frames, 'latin1');

function execute(statement: keyof typeof STATEMENTS, parameters: readonly string[]): Buffer {
  const values = parameters.map((value) => int32(value.length) + value).join('');
  const bind = frame('B', `\0${statement}\0${int16(0)}${int16(parameters.length)}${values}${int16(0)}`);
  return encode(bind + frame('E', `\0${int32(0)}`) + frame('S'));
}

/** A response ends with ReadyForQuery. */
function isComplete(bytes: Buffer): boolean {
  for (let at = 0; at + 5 < bytes.length; at += 1 + bytes.readUInt32BE(at + 1)) {
    const type = String.fromCharCode(bytes[at]!);
    if (type === 'E') throw new Error(`PostgreSQL: ${bytes.toString('utf8', at + 5).replaceAll('\0', ' ')}`);
    if (type === 'Z') return true;
  }
  return false;
}

/** There is no table if PostgreSQL is not installed. */
export function withAuditTable(work: (table?: AuditTable) => Promise<void>): Promise<void> {
  const binaries = findPostgres();
  if (binaries === undefined) return work();
  return withPostgres(
    binaries,
    ({ url, sql }) => {
      const { port, username } = new URL(url);
      sql(SCHEMA);
      return work({
        name: `PostgreSQL ${parseInt(sql('SHOW server_version'))}`,
        async open() {
          const connection = await openSocket(Number(port), isComplete);
          const startup = `${int32(PROTOCOL_3)}user\0${username}\0database\0postgres\0\0`;
          await connection.send(encode(frame('', startup)));
          for (const [name, text] of Object.entries(STATEMENTS))
            await connection.send(encode(frame('P', `${name}\0${text}\0${int16(0)}`) + frame('S')));
          return connection;
        },
        single: (event) => execute('append', [...event.fields, textOf(event)]),
        bulk(events) {
          const rows = events.map((event) => `${event.fields.join('\t')}\t${textOf(event)}\n`).join('');
          return encode(frame('Q', `COPY ${COLUMNS} FROM STDIN\0`) + frame('d', rows) + frame('c'));
        },
        page: (tenant) => execute('page', [tenant]),
        // Without statistics, the planner can choose the wrong index for a page.
        size: () => Promise.resolve(Number(sql('ANALYZE audit; SELECT count(*) FROM audit'))),
        diskBytes: () => Number(sql("SELECT pg_total_relation_size('audit')")),
      });
    },
    SETTINGS,
  );
}
