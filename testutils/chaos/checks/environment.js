// The usual test environment, which also answers the switches, and tells the parent process what
// the tests do. test-runner.ts describes the job and the messages.
import process from 'node:process';
import Environment from '../../jest/environment.js';

export default class SwitchingEnvironment extends Environment {
  #job = JSON.parse(process.env['CHECKS_JOB']);
  /** The number of tests that have started. */
  #started = 0;
  /** The position of the running test. Undefined while the file loads, and in `beforeAll`. */
  #test;
  #triggered = new Set();
  #hasFailed = false;

  constructor(config, context) {
    super(config, context);
    this.global.isCheckOn = (id) => {
      if (!this.#triggered.has(id)) process.send({ kind: 'trigger', id, test: this.#test });
      this.#triggered.add(id);
      return id !== this.#job.off;
    };
  }

  #enter(test) {
    this.#test = test;
    this.#triggered.clear();
  }

  async handleTestEvent(event, state) {
    if (event.name === 'test_start') {
      this.#enter(this.#started++);
      if (this.#hasFailed || this.#job.tests?.includes(this.#test) === false) event.test.mode = 'skip';
    }
    if (event.name === 'test_done') {
      process.send({ kind: 'test', test: this.#test, ms: event.test.duration ?? 0 });
      this.#hasFailed ||= event.test.errors.length > 0;
    }
    if (['test_done', 'test_skip'].includes(event.name)) this.#enter(undefined);
    await super.handleTestEvent(event, state);
  }
}
