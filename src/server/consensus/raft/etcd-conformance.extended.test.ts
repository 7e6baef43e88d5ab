// Runs etcd's own test scripts against the core. Every message, entry and state must match. The
// scripts are not part of this project: the environment variable ETCD_RAFT_TESTDATA names the
// directory that holds them.
import { firstDifference, listScripts } from '../../../../testutils/raft-conformance/runner.ts';

const directory = process.env['ETCD_RAFT_TESTDATA'];

if (directory) {
  describe(`scripts of etcd's raft in ${directory}`, () => {
    it.each(listScripts(directory))('%s', (path) => {
      expect(firstDifference(directory, path)).toBeUndefined();
    });
  });
} else {
  it.skip("scripts of etcd's raft (skipped, optional: ETCD_RAFT_TESTDATA is not set, see CONTRIBUTING.md)", () =>
    undefined);
}
