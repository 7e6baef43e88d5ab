// Fuzzes every function that reads untrusted data: npm run chaos fuzz -- [--inputs 200000] [--seed
// 1]
//
// Prints counts by target and result code. Stops at the first failure.
import { parseArgs } from 'node:util';
import { seededRandom } from '../../fixtures/random.ts';
import { fuzzLabelRules } from './label-rules.ts';
import { fuzzVerifier } from './run.ts';

const { values } = parseArgs({
  options: { inputs: { type: 'string', default: '200000' }, seed: { type: 'string', default: '1' } },
});
const inputs = Number(values.inputs);
const seed = Number(values.seed);
const started = performance.now();
const counts = fuzzVerifier(seed, inputs);
const random = seededRandom(seed);
for (let i = 0; i < inputs; i++) fuzzLabelRules(random);
const seconds = (performance.now() - started) / 1000;
for (const [name, codes] of counts) {
  const listed = [...codes].sort(([, left], [, right]) => right - left);
  console.log(`${name}: ${listed.map(([code, count]) => `${code} ${count}`).join(', ')}`);
}
console.log(`${inputs} inputs, seed ${seed}: no failures, in ${seconds.toFixed(1)} s`);
