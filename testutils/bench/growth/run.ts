// `npm run bench growth -- [saas] [options]`: how the cost of each job depends on the log's size.
// all-jobs.ts has the options of the default shape, and saas/run.ts those of a log of many tenants.
await(process.argv[2] === 'saas' ? import('./saas/run.ts') : import('./all-jobs.ts'));
