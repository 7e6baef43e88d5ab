// Preloaded into a node, to make reads of segment files as slow as on a cloud volume. Appends one
// byte per delayed read to the file that DELAYED_READS names.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import process from 'node:process';
import { setTimeout } from 'node:timers';

const READ_MS = 0.5;
const counter = fs.openSync(process.env.DELAYED_READS, 'a');
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

/** A proxy keeps the properties that `promisify` needs. */
function delay(name, runLater) {
  fs[name] = new Proxy(fs[name], {
    apply(read, _this, args) {
      if (!fs.readlinkSync(`/proc/self/fd/${args[0]}`).includes('/segments/')) return read(...args);
      fs.writeSync(counter, '.');
      return runLater(() => read(...args));
    },
  });
}

delay('readSync', (read) => {
  Atomics.wait(neverNotified, 0, 0, READ_MS);
  return read();
});
// Timers round up to 1 ms.
delay('read', (read) => void setTimeout(read, READ_MS));
syncBuiltinESMExports();
