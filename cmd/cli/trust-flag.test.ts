import { readTrust } from './trust-flag.ts';

it('reports a file that a shell redirection has emptied', () => {
  expect(() => readTrust('/dev/null')).toThrow('/dev/null is empty');
});
