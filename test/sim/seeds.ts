// `npm run test:sim` runs the files in this folder, and every other test file that imports this one.

/** True in `npm run test:sim`, which runs every seed, the long scenarios and the planted faults. */
export const SWEEP = process.env.FLEETD_TEST_SWEEP === '1'

/** Returns how many of a simulator's seeds to run: all of them in `npm run test:sim`, and otherwise the first few. */
export const seedCount = (all: number): number => (SWEEP ? all : Math.ceil(all / 50))

/** Returns how many cases of a costly property to try: all of them in `npm run test:sim`, and otherwise a tenth. */
export const caseCount = (all: number): number => (SWEEP ? all : Math.ceil(all / 10))
