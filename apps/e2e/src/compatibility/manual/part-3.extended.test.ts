import { testManualPart } from './run-page.ts';

testManualPart(3);
