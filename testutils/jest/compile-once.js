// Jest compiles each module again for every test file. With this, a worker compiles it once, and
// only runs it again. Test files share the bytecode, but still have their own state.
import vm from 'node:vm';

const { compileFunction } = vm;

/** The last source of each file, and its script. */
const compiled = new Map();

function compileOnce(code, parameters, options) {
  const { filename, parsingContext } = options ?? {};
  if (!filename || !parsingContext) return compileFunction(code, parameters, options);
  const source = `(function (${parameters.join()}) {\n${code}\n})`;
  if (compiled.get(filename)?.source !== source)
    compiled.set(filename, { source, script: new vm.Script(source, { filename, lineOffset: -1 }) });
  return compiled.get(filename).script.runInContext(parsingContext);
}

export function shareCompiledModules() {
  vm.compileFunction = compileOnce;
}
