import { testBadImages } from './bad-images.ts'

const reason = 'the boot loader fell back to the old system: the new one did not boot as far as fleetd'

testBadImages([
  { fault: 'panic', reason, journal: 'the new system left no journal' },
  { fault: 'noFleetd', reason, journal: 'fleetd.service' },
])
