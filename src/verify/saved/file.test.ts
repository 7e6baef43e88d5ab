import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { verifySaved } from '../../../testutils/fixtures/saved-proof.ts';
import { readVectorFile } from '../../../testutils/vectors/files.ts';

it.each(readVectorFile('saved').cases)(
  'judges the saved vector: $why',
  ({ file, trust, code = 'accepted' }) => {
    expect(codeOf(() => verifySaved(file, {}, trust))).toBe(code);
  },
);
