// The HEALTHCHECK program of deploy/Dockerfile. `docker inspect` shows what it prints.
// An argument replaces the path /healthcheck.
import { probeHealth } from './cli/container-health.ts';

const { isHealthy, detail } = await probeHealth(process.argv[2]);
console.log(detail);
process.exitCode = isHealthy ? 0 : 1;
