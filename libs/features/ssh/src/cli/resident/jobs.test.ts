import assert from 'node:assert/strict';
import { test } from 'node:test';
import { belongsToOtherJob } from './jobs.ts';

test('a resident process that a CI job has started serves only that job', () => {
  const marks = `RUNNER_TRACKING_ID VSTS_PROCESS_LOOKUP_ID JENKINS_NODE_COOKIE JENKINS_SERVER_COOKIE HUDSON_COOKIE
    BUILD_ID BUILD_BUILDID CI_JOB_ID BUILDKITE_JOB_ID SLURM_JOB_ID`.split(/\s+/);
  for (const name of [...marks, 'PWD', 'TERM_SESSION_ID'])
    for (const mode of ['up', 'on-demand'] as const)
      for (const [resident, caller, differs] of [
        ['1', '1', false],
        ['1', '2', true],
        ['1', undefined, true],
        ['', '2', false],
        [undefined, '2', false],
      ] as const) {
        const job = (value?: string) => ({ env: value === undefined ? {} : { [name]: value }, cgroup: '' });
        const expected = differs && marks.includes(name);
        assert.equal(belongsToOtherJob(job(resident), job(caller), mode), expected, `${name} ${resident} ${caller}`);
      }
});

test('a resident process that a unit has started on demand serves only that unit', () => {
  for (const hierarchy of ['0:', '1:name=systemd'])
    for (const [resident, caller, expected] of [
      ['/a.service', '/a.service', false],
      ['/a.service', '/a.service/job1', false],
      ['/a.service', '/b.service', true],
      ['/a.service/job1', '/a.service/job12', true],
      ['/app.slice/run-r1.scope', '/app.slice/run-r2.scope', true],
      ['/app.slice/app-editor@1.service', '/session-2.scope', true],
      ['/session-1.scope', '/session-2.scope', false],
      ['/user@1.service/vte-spawn-1.scope', '/user@1.service/app-code-2.scope', false],
      ['/app-konsole-1.scope/tab(1).scope', '/app-konsole-1.scope/tab(2).scope', false],
      ['/', '/b.service', false],
    ] as const) {
      const unit = (path: string) => ({ env: {}, cgroup: `10:memory:/other${path}.x\n${hierarchy}:${path}\n` });
      assert.equal(belongsToOtherJob(unit(resident), unit(caller), 'on-demand'), expected, `${resident} ${caller}`);
      assert.equal(belongsToOtherJob(unit(resident), unit(caller), 'up'), false);
    }
});
