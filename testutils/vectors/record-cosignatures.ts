// `npm run generate cosignatures`: has a stock omniwitness with two new keys cosign a checkpoint,
// and writes cosignatures.json. Needs `omniwitness` and `generate_keys` on the PATH.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { formatCheckpoint, parseCheckpoint, type Checkpoint } from '../../src/core/crypto/checkpoint.ts';
import { sign } from '../../src/core/crypto/ed25519-node.ts';
import { concat, encodeBase64, encodeU64, encodeUtf8, readU64 } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { formatNote, formatSignature, parseNote, parseSignatures } from '../../src/core/crypto/note.ts';
import { createVerifier, formatVkey, parseVkey } from '../../src/core/crypto/vkey.ts';
import { mlDsaWitness } from '../fixtures/ml-dsa-witness.ts';
import { keyOfSeed, signedLog } from '../fixtures/signed-log.ts';
import { freePort, withTempDir } from '../fixtures/temp.ts';
import { COSIGNATURES_PATH, type CosignatureCase, type CosignatureVectors } from './cosignatures.ts';

const NAME = 'witness.example/w1';
const digestOf = (event: string) => nativeHash.digest(encodeUtf8(event));
const log = signedLog([[digestOf('a')], [digestOf('b'), digestOf('c')]]);
const membership = log.membership(digestOf('b'));
const note = membership.signedSnapshot.checkpoint;
const checkpoint = parseCheckpoint(parseNote(note).text);

async function record(path: string) {
  const keys = { ed: [], pq: ['--mldsa'] };
  for (const [key, flags] of Object.entries(keys)) {
    const files = [`--out_priv=${key}.sec`, `--out_pub=${key}.pub`];
    execFileSync('generate_keys', [`--origin=${NAME}`, ...files, ...flags], { cwd: path });
  }
  const logs = `Logs:\n  - Origin: ${checkpoint.origin}\n    URL: http://127.0.0.1:1/\n    PublicKey: ${log.signer.vkey}\n`;
  writeFileSync(join(path, 'logs.yaml'), logs);
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    ...Object.keys(keys).map((key) => `--private_key_path=${key}.sec`),
    ...['--additional_logs=logs.yaml', '--db_file=witness.db', `--listen=${address}`],
    `--metrics_listen=127.0.0.1:${await freePort()}`,
  ];
  const witness = spawn('omniwitness', flags, { cwd: path, stdio: 'ignore' });
  const exited = once(witness, 'exit');
  const read = (file: string) => readFileSync(join(path, file), 'utf8').trim();
  try {
    for (let tries = 0; tries < 100; tries++) {
      const request = { method: 'POST', body: `old 0\n\n${note}` };
      const response = await fetch(`http://${address}/add-checkpoint`, request).catch(() => undefined);
      if (response?.ok)
        return {
          lines: await response.text(),
          ed: read('ed.pub'),
          pq: read('pq.pub'),
          secret: read('pq.sec'),
        };
      await wait(100);
    }
    throw new Error('omniwitness did not cosign');
  } finally {
    witness.kill();
    await exited;
  }
}

const { lines, ed, pq, secret } = await withTempDir(record);
const key = parseVkey(pq);
const real = parseSignatures(lines).find(({ id }) => id === key.id)!;
const classic = parseSignatures(lines).find(({ id }) => id !== key.id)!;
const time = readU64(real.signature)!;
const bare = real.signature.subarray(8);
/** The witness's own key, to sign what the witness would not. */
const forger = mlDsaWitness(Buffer.from(secret.split('+').slice(4).join('+'), 'base64').subarray(1), NAME);
const renamed = createVerifier('witness.example/w2', key.type, key.publicKey);

const trustOf = (...vkeys: string[]) =>
  `log ${log.signer.vkey}\n${vkeys.map((vkey, i) => `witness w${i} ${vkey}\n`).join('')}group g all ${vkeys.map((_vkey, i) => `w${i}`).join(' ')}\nquorum g\n`;
const lineOf = (signature: Uint8Array) => formatSignature({ ...real, signature });

/** The real ML-DSA-44 line under another text, which the log has signed too. */
function moved(text: string, line = formatSignature(real)): string {
  const signature = sign(keyOfSeed(1), encodeUtf8(text));
  return formatNote(text, [{ ...log.signer.verifier, signature }]) + line;
}
const movedTo = (change: Partial<Checkpoint>) => moved(formatCheckpoint({ ...checkpoint, ...change }));

function accepted(why: string, cosigned: string, at: number, trust = trustOf(pq)): CosignatureCase {
  return { why, trust, note: cosigned, holds: true, time: at };
}
function refused(
  why: string,
  cosigned: string,
  code = 'signature-invalid',
  trust = trustOf(pq),
): CosignatureCase {
  return { why, trust, note: cosigned, holds: false, code };
}
function withKey(type: number, publicKey: Uint8Array): string {
  const bytes = concat(Uint8Array.of(type), publicKey);
  const id = Buffer.from(nativeHash.digest(concat(encodeUtf8(`${NAME}\n`), bytes))).toString('hex', 0, 4);
  return trustOf(`${NAME}+${id}+${encodeBase64(bytes)}`);
}

const classicTime = readU64(classic.signature)!;
const vectors: CosignatureVectors = {
  about: 'cosignatures of a stock omniwitness with an Ed25519 and an ML-DSA-44 key, and forgeries of them',
  trust: { ed25519: trustOf(ed), mlDsa: trustOf(pq) },
  membership: { ...membership, signedSnapshot: { ...membership.signedSnapshot, checkpoint: note + lines } },
  cases: [
    accepted('the ML-DSA-44 key', note + lines, time),
    accepted('the Ed25519 key', note + lines, classicTime, trustOf(ed)),
    accepted('both keys', note + lines, Math.min(time, classicTime), trustOf(ed, pq)),
    accepted('time 0, which says nothing about age', note + forger.cosign(checkpoint, 0), 0),
    refused('only the Ed25519 line', note + formatSignature(classic), 'cosignatures-missing'),
    refused(
      'another key of that name',
      note + lines,
      'cosignatures-missing',
      trustOf(mlDsaWitness(1, NAME).vkey),
    ),
    refused('a changed bit', note + lineOf(real.signature.with(8, real.signature[8]! ^ 1))),
    refused('a later time', note + lineOf(concat(encodeU64(time + 1), bare))),
    refused('a time of 2^53', note + forger.cosign(checkpoint, 2 ** 53)),
    refused('no time', note + lineOf(bare)),
    refused('a byte too few', note + lineOf(real.signature.subarray(0, -1))),
    refused('a byte too many', note + lineOf(concat(real.signature, Uint8Array.of(0)))),
    refused('a byte before the signature', note + lineOf(concat(encodeU64(time), Uint8Array.of(0), bare))),
    refused('the Ed25519 signature under the ML-DSA-44 id', note + lineOf(classic.signature)),
    refused('another size', movedTo({ size: 4 })),
    refused('another root', movedTo({ root: digestOf('x') })),
    refused(
      'signed for another origin',
      note + forger.cosign({ ...checkpoint, origin: 'example.org/other' }, time),
    ),
    refused(
      'the key under another name',
      note + formatSignature({ ...renamed, signature: real.signature }),
      'signature-invalid',
      trustOf(formatVkey(renamed)),
    ),
    refused('a subtree that does not start at 0', note + forger.cosign(checkpoint, 0, { start: 2 })),
    refused('another label', note + forger.cosign(checkpoint, time, { label: 'subtree/v2\n\0' })),
    refused('a context', note + forger.cosign(checkpoint, time, { context: Uint8Array.of(1) })),
    refused(
      'an extension line, which is not cosigned',
      moved(`${formatCheckpoint(checkpoint)}more\n`),
      'note-malformed',
    ),
    refused(
      'a public key of 1,311 bytes',
      note + lines,
      'option-malformed',
      withKey(6, key.publicKey.subarray(1)),
    ),
    refused(
      'an Ed25519 key of type 6',
      note + lines,
      'option-malformed',
      withKey(6, parseVkey(ed).publicKey),
    ),
    refused('an ML-DSA-44 key of type 4', note + lines, 'option-malformed', withKey(4, key.publicKey)),
    refused('an ML-DSA-44 key for the log', note + lines, 'option-malformed', `log ${pq}\nquorum none\n`),
    refused('one key under two names', note + lines, 'option-malformed', trustOf(pq, formatVkey(renamed))),
  ],
};
writeFileSync(COSIGNATURES_PATH, `${JSON.stringify(vectors, null, 1)}\n`);
