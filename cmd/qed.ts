#!/usr/bin/env node
import dns from 'node:dns';
import { hideBin } from 'yargs/helpers';
import { queueLookups } from './cli/name-lookups.ts';
import { run } from './main.ts';
import { configureAllocator } from './start/allocator.ts';

const args = hideBin(process.argv);
if (args[0] === 'start') configureAllocator(process);

// Replaced for the whole process, because libraries open connections too.
const lookups = queueLookups(dns.lookup);
dns.lookup = lookups.lookup;
const code = await run(args);
lookups.cancelWaiting();
if (code !== undefined) process.exitCode = code;
