// The usual transform, but it compiles the sources with switches instead of those on disk.
import { readFileSync } from 'node:fs';
import process from 'node:process';
import transform from '../../jest/transform.js';

const switched = JSON.parse(readFileSync(process.env['SWITCHED_SOURCES'], 'utf8'));

export default {
  getCacheKey: (source, path) => transform.getCacheKey(switched[path] ?? source, path),
  process: (source, path) => transform.process(switched[path] ?? source, path),
};
