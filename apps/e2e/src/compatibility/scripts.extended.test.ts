import { testScripts } from './scripts.ts';

testScripts('extended');
