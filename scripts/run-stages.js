// Runs the stages of stages.js on a built checkout, for `.ci/run release` and `chaos all`. Records
// each attempt at a step, and skips the steps that have passed. See docs/guides/release.md.
import { execFileSync, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { STAGES } from './stages.js';

const RESULTS = '.ci/results.json';
/** These variables make tests use something else than what the commit builds or names. */
const OVERRIDES = ['QED_TEST_IMAGE', 'EARLIER_BUILD'];

const print = (line) => process.stdout.write(`${line}\n`);
const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).trim();

function refuse(problem) {
  process.stderr.write(`${problem}\n`);
  process.exit(64);
}

/** The attempts of all earlier runs, the oldest first. */
function readAttempts() {
  try {
    return existsSync(RESULTS) ? [...JSON.parse(readFileSync(RESULTS, 'utf8'))] : [];
  } catch (error) {
    refuse(`cannot read ${RESULTS}: ${error.message}\nDelete the file to start over.`);
  }
}

function saveAttempts(attempts) {
  writeFileSync(`${RESULTS}.new`, `${JSON.stringify(attempts, null, 2)}\n`, { flush: true });
  renameSync(`${RESULTS}.new`, RESULTS);
}

/** Says why a pass at this moment would not count for a release of `commit`, if it would not. */
function findCaveat(commit) {
  if (git('rev-parse', 'HEAD') !== commit) return 'the commit has changed';
  if (git('status', '--porcelain', '--untracked-files=normal') !== '')
    return 'the tree has uncommitted changes';
  if (process.env['REQUIRE_PREREQUISITES'] !== '1') return 'prerequisites were not required';
  const override = OVERRIDES.find((name) => process.env[name]);
  return override && `${override} is set`;
}

const counts = ({ result, caveat }) => result === 'PASS' && caveat === undefined;

/** The latest of a step's attempts that has failed, was interrupted, or counts. */
const decisive = (attempts) => attempts.findLast((attempt) => attempt.result !== 'PASS' || counts(attempt));

/** The seed of a failed or interrupted attempt, unless a later pass counts. */
function unresolvedSeed(attempts) {
  const last = decisive(attempts);
  return last?.result === 'PASS' ? undefined : last?.seed;
}

const commandOf = ({ step, seed }) => step.replace('$SEED', seed);

function describe(attempt) {
  const { result, stage, seconds, caveat } = attempt;
  const note = result === 'PASS' && caveat ? `; does not count for a release: ${caveat}` : '';
  return `${result} ${stage}: ${commandOf(attempt)} (${seconds} s${note})`;
}

/** Steps that run in parallel print their output as they end, so that it does not interleave. */
async function execute(command, concurrency) {
  const stream = concurrency > 1 ? 'pipe' : 'inherit';
  // Only the recorded command chooses a step's random cases.
  const env = { ...process.env, QED_SEED: undefined, QED_SEED_FACTOR: undefined };
  const child = spawn(command, { shell: true, env, stdio: ['ignore', stream, stream] });
  let output = '';
  for (const piped of [child.stdout, child.stderr])
    piped?.setEncoding('utf8').on('data', (text) => (output += text));
  const [status] = await once(child, 'close');
  if (output !== '') print(output);
  return status === 0 ? 'PASS' : 'FAIL';
}

/** Returns the attempt that decides the step, which can be an earlier one. */
async function runStep({ attempts, commit, buildCaveat, newSeed }, stage, step) {
  const caveat = buildCaveat ?? findCaveat(commit);
  const earlier = attempts.filter((attempt) => attempt.step === step);
  const onCommit = earlier.filter((attempt) => attempt.commit === commit);
  const last = decisive(onCommit);
  if (last?.result === 'PASS' && caveat === undefined) {
    print(`SKIP ${stage}: ${commandOf(last)} (has passed on this commit)`);
    return last;
  }

  const seed = step.includes('$SEED')
    ? (unresolvedSeed(onCommit) ?? unresolvedSeed(earlier) ?? newSeed())
    : undefined;
  // The attempt is saved before it starts, so that a seed that hangs is retried too.
  const attempt = { stage, step, commit, seed, result: 'UNFINISHED' };
  attempts.push(attempt);
  saveAttempts(attempts);
  print(`RUNS ${stage}: ${commandOf(attempt)}`);
  const start = process.uptime();
  attempt.result = await execute(commandOf(attempt), STAGES[stage].concurrency);
  attempt.seconds = Math.round(process.uptime() - start);
  attempt.caveat = caveat ?? findCaveat(commit);
  saveAttempts(attempts);
  print(describe(attempt));
  return attempt;
}

/** A failure does not stop the other steps. */
async function runStages(stages, newSeed) {
  const commit = git('rev-parse', 'HEAD');
  // A change that is undone during the run is still in dist/.
  const run = { attempts: readAttempts(), commit, buildCaveat: findCaveat(commit), newSeed };
  if (run.buildCaveat) print(`This run does not count for a release: ${run.buildCaveat}.`);
  const outcomes = [];
  for (const stage of stages) {
    const queue = STAGES[stage].steps.values();
    const work = async () => {
      for (const step of queue) outcomes.push(await runStep(run, stage, step));
    };
    await Promise.all(Array.from({ length: STAGES[stage].concurrency }, work));
  }
  print(`\n${outcomes.map(describe).join('\n')}\n${summarizeRelease(run)}`);
  if (outcomes.some(({ result }) => result !== 'PASS')) process.exitCode = 1;
  // Whoever requires the prerequisites is testing a release.
  else if (process.env['REQUIRE_PREREQUISITES'] === '1' && !outcomes.every(counts)) process.exitCode = 2;
}

function summarizeRelease({ attempts, commit }) {
  const onCommit = attempts.filter((attempt) => attempt.commit === commit);
  const hasPassed = (step) =>
    decisive(onCommit.filter((attempt) => attempt.step === step))?.result === 'PASS';
  const open = Object.keys(STAGES).filter((stage) => !STAGES[stage].steps.every(hasPassed));
  return open.length === 0
    ? `Every stage has passed on ${commit}.`
    : `A release of ${commit} still needs: ${open.join(' ')}`;
}

process.chdir(join(import.meta.dirname, '..'));
const isListing = process.argv[2] === '--list';
const named = process.argv.slice(isListing ? 3 : 2);
const unknown = named.find((name) => !Object.hasOwn(STAGES, name));
if (unknown !== undefined)
  refuse(`unknown stage "${unknown}": the stages are ${Object.keys(STAGES).join(' ')}`);
const givenSeed = process.env['QED_SEED'] || 'random';
if (!/^(?:random|[1-9]\d{0,9})$/.test(givenSeed))
  refuse('QED_SEED must be "random" or a positive integer of at most 10 digits');

const stages = named.length > 0 ? named : Object.keys(STAGES);
if (isListing) print(stages.join('\n'));
else await runStages(stages, () => (givenSeed === 'random' ? randomInt(1, 2 ** 31) : Number(givenSeed)));
