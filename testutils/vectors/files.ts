// The generator of each vector file except trees.json, cosignatures.json and the fixed sdk.json.
import { readFileSync } from 'node:fs';
import { makeChainVectors } from './chains.ts';
import { makeHeaderVectors } from './headers.ts';
import { makeMembershipVectors } from './memberships.ts';
import { makePayloadVectors } from './payloads.ts';
import { makeReceiptVectors } from './receipts.ts';
import { makeRetentionVectors } from './retention.ts';
import { makeRuleVectors } from './rules.ts';
import { makeTrustVectors } from './trust.ts';
import { makeSavedVectors } from './saved.ts';
import { makeSecretVectors } from './secrets.ts';

export const GENERATORS = {
  headers: makeHeaderVectors,
  rules: makeRuleVectors,
  retention: makeRetentionVectors,
  receipts: makeReceiptVectors,
  payloads: makePayloadVectors,
  chains: makeChainVectors,
  memberships: makeMembershipVectors,
  saved: makeSavedVectors,
  secrets: makeSecretVectors,
  trust: makeTrustVectors,
};

export const vectorPath = (name: string): string => new URL(`./${name}.json`, import.meta.url).pathname;

export function readVectorFile<Name extends keyof typeof GENERATORS>(name: Name) {
  return JSON.parse(readFileSync(vectorPath(name), 'utf8')) as ReturnType<(typeof GENERATORS)[Name]>;
}
