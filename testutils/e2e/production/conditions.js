// Preloaded into a service, to move its clocks and fill its disk as a JSON file says.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const read = () => JSON.parse(fs.readFileSync(process.env.TEST_CONDITIONS, 'utf8'));

// A backup or audit runs in a child, which needs the true time to sign its requests.
if (!process.send) {
  let conditions = read();
  setInterval(() => (conditions = read()), 100).unref();

  const [date, uptime] = [Date.now, performance.now.bind(performance)];
  Date.now = () => date() + (conditions.dateShiftMs ?? 0);
  performance.now = () => uptime() + (conditions.uptimeShiftMs ?? 0);

  const { statfsSync } = fs;
  fs.statfsSync = (path) => {
    const disk = statfsSync(path);
    return Object.assign(disk, { bavail: Math.floor(disk.blocks * (conditions.freeShare ?? 0.5)) });
  };
  syncBuiltinESMExports();
}
