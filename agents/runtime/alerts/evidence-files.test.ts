import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomicSync } from '../../../src/core/base/atomic-file.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { openEvidence } from './evidence-files.ts';

it('keeps a case that was proven on a full disk, and writes its evidence later', () =>
  withTempDir((directory) => {
    let isFull = true;
    const files = openEvidence(directory, (path, text) => {
      if (isFull) throw new Error('ENOSPC');
      writeFileAtomicSync(path, text);
    });
    const evidence = { kind: 'split-view' };
    const save = () => files.save({ kind: 'tampering', subject: 'history', message: 'forked', evidence });
    expect(save).toThrow('ENOSPC');
    files.flush();
    const cases = files.tampering();
    expect(cases).toHaveLength(1);
    expect(openEvidence(directory).tampering()).toEqual(cases);

    isFull = false;
    files.flush();
    expect(JSON.parse(readFileSync(join(directory, 'evidence', cases[0]!), 'utf8'))).toEqual(evidence);
    expect(files.tampering()).toEqual(cases);
    return Promise.resolve();
  }));
