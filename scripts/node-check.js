// The code with which the command and both packages refuse an old Node in one sentence.
//
// Node parses and links a whole graph of ES modules before it runs any. So the check must be in a
// file whose syntax and static imports every Node knows, or the user would get a syntax error.
import { readFileSync } from 'node:fs';

export const { engines } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'));

const [major] = /\d+/.exec(engines.node);

/** A statement that runs `refuse` on an old Node, with the sentence in the variable `message`. */
export const nodeCheck = (name, refuse = 'throw new Error(message);') =>
  `if (parseInt(process.versions.node) < ${major}) {
  const message = '${name} needs Node.js ${major} or later, but ' + process.execPath + ' is ' + process.version + '.';
  ${refuse}
}`;
