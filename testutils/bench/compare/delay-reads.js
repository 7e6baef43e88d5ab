// Preloaded into a node, to make reads of segment files as slow as on a cloud volume. Takes effect
// once the file that DELAYED_READS names exists, and appends one byte to it per delayed read.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import process from 'node:process';
import { setTimeout } from 'node:timers';

const READ_MS = 0.5;
const counter = process.env.DELAYED_READS;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

const isSlow = (fd) =>
  fs.existsSync(counter) && fs.readlinkSync(`/proc/self/fd/${fd}`).includes('/segments/');

/** A proxy keeps the properties that `promisify` needs. */
function delay(name, runLater) {
  fs[name] = new Proxy(fs[name], {
    apply(read, _this, args) {
      if (!isSlow(args[0])) return read(...args);
      fs.appendFileSync(counter, '.');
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
