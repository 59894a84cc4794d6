import { SCENARIOS, UNINSTALL, WITHOUT_RESOLVED } from './scenarios.ts';
import { describeNames } from './suite.ts';

describeNames('the main scenarios of names', WITHOUT_RESOLVED, [
  ...SCENARIOS.filter(({ isMain }) => isMain),
  UNINSTALL,
]);
