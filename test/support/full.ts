/** True in `npm run test:slow`, where some tests last longer or move more data than in CI. */
export const FULL = process.env.FLEETD_TEST_FULL === '1'
