import assert from 'node:assert/strict';
import { test } from 'node:test';

import { findImageNameProblems } from './image-names.ts';

test('an image of this project needs a registry in its name', () => {
  for (const template of [
    '    image: NAME',
    '  image: &image NAME',
    '    image: ${XYLEM_IMAGE:-NAME}',
    '  repository: NAME # a local build',
    'XYLEM_IMAGE=NAME',
    'FROM NAME',
    'docker build -f deploy/Dockerfile --target xylem -t NAME .',
    'podman pull NAME:0.9.0',
  ]) {
    const isFound = (name: string): boolean =>
      findImageNameProblems('a.yml', template.replace('NAME', name)).length > 0;
    const names = ['xylem', 'xylem/etcd', 'xylem-user', 'localhost/xylem', 'xylem.example.com/xylem', 'nginx'];
    assert.deepEqual(names.filter(isFound), ['xylem', 'xylem/etcd', 'xylem-user'], template);
  }
  assert.deepEqual(findImageNameProblems('Dockerfile', 'FROM xylem AS xylem-downloads'), []);
});
