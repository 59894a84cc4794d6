import { RunningDemo } from '../running-demo.ts';
import { SharedFixture } from '../shared-fixture.ts';

/** The deployment of `npm start`. */
export const SHARED_DEMO: SharedFixture<RunningDemo> = new SharedFixture(
  () => RunningDemo.start(),
  (demo) => demo.stop(),
);
