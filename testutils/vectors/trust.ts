// Vectors for the trust file and its seven rules.
import { type ErrorCode } from '../../src/core/base/errors.ts';
import { privateKeyFromSeed } from '../../src/core/crypto/ed25519-node.ts';
import { createCosigner, createLogSigner, type LogSigner } from '../../src/core/crypto/signer.ts';
import { base64, ReferenceLog, unhex } from '../reference/log.ts';
import { caseOf, type Outcome } from './cases.ts';

const keyOf = (seed: number) => privateKeyFromSeed(new Uint8Array(32).fill(seed));
const signerOf = (n: number, seed = n) => createLogSigner(`example.org/log/${n}`, keyOf(seed));
const FIRST = signerOf(1);
const SECOND = signerOf(2);
const LOG = signerOf(3);
const NEXT = signerOf(4);
const UNLISTED = signerOf(5);
const IMPOSTOR = signerOf(3, 6);
const WITNESS = createCosigner('witness', keyOf(7)).vkey;

/** Nine events, of which the first `shared` are those of the main history. */
function history(shared: number): ReferenceLog {
  const log = new ReferenceLog();
  for (let i = 0; i < 9; i++) log.append([{ payload: `${i < shared ? 'event' : 'fork'} ${i}` }]);
  return log;
}

const MAIN = history(9);
const EARLY_FORK = history(1);
const LATE_FORK = history(5);
const rootAt = (size: number, log = MAIN) => log.signedSnapshot(size - 1).snapshot.historyDigest;
const past = ({ vkey }: LogSigner, size: number) => `past ${vkey} ${size} ${base64(rootAt(size))}`;
const lines = (...all: string[]) => `${all.join('\n')}\n`;
const file = (...more: string[]) => lines(`log ${LOG.vkey}`, ...more, 'quorum none');
const NEXT_LINE = `next ${NEXT.vkey}`;
const RECOVERED = file(`${past(SECOND, 5)} revoked`, past(FIRST, 3));
const STANDBY = file(NEXT_LINE, past(FIRST, 3));
const EMPTY_CUT = file(`past ${FIRST.vkey} 0 47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=`);

type Tree = readonly [signer: LogSigner, size: number, log?: ReferenceLog];

function signed([signer, size, log = MAIN]: Tree) {
  const checkpoint = signer.signCheckpoint({ size, root: unhex(rootAt(size, log)) });
  return { ...log.signedSnapshot(size - 1), checkpoint };
}

function parseCases() {
  const valid = (why: string, trust: string, ...keys: LogSigner[]) => ({
    ...caseOf(why, null),
    trust,
    vkeys: keys.map(({ vkey }) => vkey),
  });
  const invalid = (why: string, trust: string, code: ErrorCode = 'option-malformed') => ({
    ...caseOf(why, code),
    trust,
    vkeys: [],
  });
  const log = `log ${LOG.vkey}`;
  const witness = `witness w ${WITNESS}`;
  const root = base64(rootAt(3));
  return [
    valid('a bare vkey', LOG.vkey, LOG),
    valid('a bare vkey and a newline', lines(LOG.vkey), LOG),
    valid('a policy', lines('# comment', `${log} https://example.org`, '', witness, 'quorum w'), LOG),
    valid('past keys', RECOVERED, LOG, SECOND, FIRST),
    valid('a standby key', STANDBY, NEXT, LOG, FIRST),
    valid('equal past sizes', file(past(SECOND, 3), past(FIRST, 3)), LOG, SECOND, FIRST),
    valid('an empty past tree', EMPTY_CUT, LOG, FIRST),
    valid('rule 7: next with an optional witness', file(NEXT_LINE, witness), NEXT, LOG),
    invalid('rule 7: next with a quorum', lines(log, NEXT_LINE, witness, 'quorum w')),
    invalid('a bare cosigner key', WITNESS, 'key-malformed'),
    invalid('a cosigner key as next', file(`next ${WITNESS}`), 'key-malformed'),
    invalid('no log line', lines(NEXT_LINE, 'quorum none')),
    invalid('two log lines', file(`log ${NEXT.vkey}`)),
    invalid('two next lines', file(NEXT_LINE, `next ${UNLISTED.vkey}`)),
    invalid('next with a URL', file(`${NEXT_LINE} https://example.org`)),
    invalid('no quorum line', lines(log)),
    valid('no final newline', RECOVERED.trimEnd(), LOG, SECOND, FIRST),
    valid('no final newline after a quorum', lines(log, witness, 'quorum w').trimEnd(), LOG),
    valid('no final newline after next', file() + NEXT_LINE, NEXT, LOG),
    valid('no final newline after revoked', `${file()}${past(FIRST, 3)} revoked`, LOG, FIRST),
    invalid('no final newline where revoked may be cut off', file() + past(FIRST, 3)),
    invalid(
      'no final newline where a group may be cut off',
      `${lines(log, witness, 'group ws all w')}quorum w`,
    ),
    invalid('no final newline where a witness may be cut off', file(`witness nonesuch ${WITNESS}`).trimEnd()),
    valid(
      'a quorum that is the start of another name',
      lines(log, witness, 'group ws all w', 'quorum w'),
      LOG,
    ),
    invalid('an unknown keyword', file('constructor a')),
    invalid('a repeated origin', file(past(IMPOSTOR, 3))),
    invalid('a repeated key', file(`next ${signerOf(4, 3).vkey}`)),
    invalid('ascending past sizes', file(past(FIRST, 3), past(SECOND, 5))),
    invalid('a size with a leading zero', file(`past ${FIRST.vkey} 03 ${root}`)),
    invalid('a size of 2^53', file(`past ${FIRST.vkey} ${2 ** 53} ${root}`)),
    invalid('no root', file(`past ${FIRST.vkey} 3`)),
    invalid('a hex root', file(`past ${FIRST.vkey} 3 ${rootAt(3)}`)),
    invalid('a misspelled flag', file(`${past(FIRST, 3)} revoke`)),
    invalid('a word after revoked', file(`${past(FIRST, 3)} revoked today`)),
    invalid('two names in the quorum line', lines(log, witness, 'quorum none w')),
    invalid('a quorum line without a name', lines(log, 'quorum')),
    invalid('a witness line without a name', file('witness')),
    invalid(
      'one witness key under two names',
      file(witness, `witness v ${createCosigner('alias', keyOf(7)).vkey}`),
    ),
  ];
}

function savedCases() {
  const make = (why: string, code: Outcome, tree: Tree, trust = RECOVERED) => ({
    ...caseOf(why, code),
    trust,
    signedSnapshot: signed(tree),
  });
  return [
    make('the log key', null, [LOG, 7]),
    make('an unlisted origin', 'trust-outdated', [UNLISTED, 7]),
    make('another key of a past origin', 'note-unsigned', [signerOf(1, 6), 4]),
    make('rule 4: before the cut', null, [FIRST, 2]),
    make('rule 4: at the cut', null, [FIRST, 3]),
    make('rule 4: another root at the cut', 'consistency-mismatch', [FIRST, 3, EARLY_FORK]),
    make('rule 4: beyond the cut', 'history-lost', [FIRST, 4]),
    make('rule 5: before the cut', 'key-revoked', [SECOND, 4]),
    make('rule 5: at the cut', 'key-revoked', [SECOND, 5]),
    make('rule 5: beyond the cut', 'history-lost', [SECOND, 6]),
    make('rule 6: the standby key', null, [NEXT, 7], STANDBY),
  ];
}

function liveCase(why: string, code: Outcome, stored: Tree | null, live: Tree, trust = RECOVERED) {
  const [, size, log = MAIN] = live;
  const incrementals = [...new Set([3, 5, stored?.[1] ?? size])]
    .filter((from) => from < size)
    .map((from) => ({ start: from - 1, end: size - 1, hashes: log.consistency(from - 1, size - 1) }));
  return { ...caseOf(why, code), trust, stored: stored && signed(stored), live: signed(live), incrementals };
}

function liveCases() {
  const OUTDATED = 'trust-outdated';
  const MISMATCH = 'consistency-mismatch';
  const LOST = 'history-lost';
  return [
    liveCase('rule 1: the log key', null, null, [LOG, 7]),
    liveCase('rule 1: a past key', OUTDATED, null, [FIRST, 3]),
    liveCase('rule 1: an unlisted origin', OUTDATED, null, [UNLISTED, 7]),
    liveCase('rule 1: another key of the origin', 'note-unsigned', null, [IMPOSTOR, 7]),
    liveCase('rule 1: a head of an unlisted origin', OUTDATED, [UNLISTED, 2], [LOG, 7]),
    liveCase('rule 2: a head of the log key', null, [LOG, 6], [LOG, 7]),
    liveCase('rule 2: a head of a past key', null, [FIRST, 2], [LOG, 7]),
    liveCase('rule 2: a head of a revoked key', null, [SECOND, 4], [LOG, 7]),
    liveCase('rule 2: both trees at the cut', null, [SECOND, 5], [LOG, 5]),
    liveCase('rule 2: an empty past tree', null, null, [LOG, 7], EMPTY_CUT),
    liveCase('rule 2: a forked head', MISMATCH, [FIRST, 2, EARLY_FORK], [LOG, 7]),
    liveCase('rule 2: a forged head of a revoked key', 'key-revoked', [SECOND, 4, EARLY_FORK], [LOG, 7]),
    liveCase('rule 2: a revoked head and no past root', MISMATCH, [SECOND, 5], [LOG, 7, EARLY_FORK]),
    liveCase('rule 2: no past root', MISMATCH, null, [LOG, 7, EARLY_FORK]),
    liveCase('rule 2: the head, but no past root', MISMATCH, [LOG, 6, EARLY_FORK], [LOG, 7, EARLY_FORK]),
    liveCase('rule 2: another root at the cut', MISMATCH, null, [LOG, 5, EARLY_FORK]),
    liveCase('rule 2: a log that ends before the cut', 'head-rollback', null, [LOG, 4]),
    liveCase('rule 3: a head beyond the cut', LOST, [SECOND, 6, LATE_FORK], [LOG, 7]),
    liveCase('rule 3: a head beyond the log', LOST, [SECOND, 9, LATE_FORK], [LOG, 7]),
    liveCase('rule 3: a head beyond an earlier cut', LOST, [FIRST, 4], [LOG, 7]),
    liveCase('rule 3: a lost head and no past root', MISMATCH, [SECOND, 6], [LOG, 7, EARLY_FORK]),
    liveCase('rule 3: not for the log key', 'head-rollback', [LOG, 9], [LOG, 7]),
    liveCase('rule 6: no head', null, null, [NEXT, 7], STANDBY),
    liveCase('rule 6: the head survived', null, [LOG, 6], [NEXT, 7], STANDBY),
    liveCase('rule 6: the same tree', null, [LOG, 7], [NEXT, 7], STANDBY),
    liveCase('rule 6: back to the log key', OUTDATED, [NEXT, 6], [LOG, 7], STANDBY),
    liveCase('rule 6: the head is no prefix', OUTDATED, [LOG, 6, LATE_FORK], [NEXT, 7], STANDBY),
    liveCase('rule 6: the head is ahead', OUTDATED, [LOG, 9], [NEXT, 7], STANDBY),
    liveCase('rule 6: no past root', OUTDATED, null, [NEXT, 7, EARLY_FORK], STANDBY),
    liveCase('rule 6: a fork of the standby key', MISMATCH, [NEXT, 6, LATE_FORK], [NEXT, 7], STANDBY),
  ];
}

export function makeTrustVectors() {
  return {
    about:
      'parse: trust files and their vkeys, newest first. saved: snapshots verified offline. live: a client with the ' +
      'head `stored` requests the latest snapshot, `live`, from a node that serves `incrementals`. After success or ' +
      'history-lost, the stored head is `live` and a second request succeeds. Otherwise it is unchanged.',
    parse: parseCases(),
    saved: savedCases(),
    live: liveCases(),
  };
}
