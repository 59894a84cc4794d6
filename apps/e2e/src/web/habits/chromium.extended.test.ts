import { testChromiumHabits } from './chromium.ts';

testChromiumHabits('extended');
