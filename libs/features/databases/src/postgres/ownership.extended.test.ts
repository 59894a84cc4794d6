import { testOwnership } from './testing/ownership-cases.ts';

testOwnership(18);
