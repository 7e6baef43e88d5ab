// A log whose operator bypasses admission. Everything that a forgery does not change is recomputed,
// so the log violates only the intended rule.
import { concatAll } from '../../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { decodeHeader, encodeHeader, type Header, type Link } from '../../../src/core/protocol/header.ts';
import { headerRunOf, LabelIndex } from '../../../src/server/state/chains/label-index.ts';
import { versionsFrom } from '../../../src/server/state/payloads.ts';
import { encodeEntry, type Entry } from '../../../src/core/trees/history/entry.ts';
import { HyperTree } from '../../../src/core/trees/hyper/tree.ts';
import { type SignedLog } from '../../fixtures/signed-log.ts';
import { forgedLog } from './forged-log.ts';

export interface EventForgery {
  readonly entry?: Partial<Entry>;
  readonly systemPayload?: Uint8Array;
  /** Links are assigned afterwards. */
  readonly header?: Partial<Header>;
  /** Replaces the link of the first given label. */
  readonly link?: Link;
}

export function forgedEvents(log: SignedLog, forgeries: Readonly<Record<number, EventForgery>>): SignedLog {
  const { state } = log;
  const hyper = new HyperTree(hash);
  const index = new LabelIndex(hash);
  const entries: Entry[] = [];
  const headers: Uint8Array[] = [];
  for (const { version: last } of log.snapshots) {
    const first = entries.length;
    const batch = versionsFrom(first, last + 1 - first).map((version) => {
      const { entry, systemPayload, header } = forgeries[version] ?? {};
      const digest = systemPayload && { eventDigest: hash.digest(systemPayload) };
      const bytes = encodeHeader({ ...decodeHeader(state.entries.header(version))!, ...header });
      return { ...log.balloon.entry(version), ...digest, ...entry, bytes };
    });
    const run = headerRunOf(
      batch.map(({ bytes }) => bytes),
      concatAll(batch.map(encodeEntry)),
    );
    const { indexDigest } = index.assign(run, first);
    const hyperDigest = hyper.stage(concatAll(batch.map(({ eventDigest }) => eventDigest)), first);
    for (const [at, event] of batch.entries()) {
      const { link, entry } = forgeries[first + at] ?? {};
      const linked = run.bytes.slice(run.ends[at - 1] ?? 0, run.ends[at]);
      const header = link ? withLink(decodeHeader(linked)!, link) : linked;
      headers.push(header);
      entries.push({ ...event, hyperDigest, indexDigest, headerDigest: hash.digest(header), ...entry });
    }
    index.commit();
    hyper.commit();
  }
  return {
    ...forgedLog(log, (_entry, version) => encodeEntry(entries[version]!)),
    state: {
      ...state,
      entries: {
        ...state.entries,
        header: (version) => headers[version]!,
        kind: (version: number) => entries[version]!.kind,
      },
      systemPayload: (version) => forgeries[version]?.systemPayload ?? state.systemPayload(version),
    },
  };
}

function withLink(header: Header, link: Link): Uint8Array {
  return encodeHeader({ ...header, given: header.given.with(0, { ...header.given[0]!, ...link }) });
}
