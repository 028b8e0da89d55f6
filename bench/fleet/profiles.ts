// Stands in for membership/profiles.ts in the daemons of bench:fleet. Each has a fiftieth of a core, so a garbage
// collection stops it for seconds. With the real profiles they would suspect each other, and spend their time refuting.
import { type Profile, PROFILES as REAL, wan } from '../../membership/profiles.ts'

export { lan, local, type Profile, wan } from '../../membership/profiles.ts'

const patient = (): Profile => ({
  ...wan(),
  probeInterval: 30_000,
  probeTimeout: 20_000,
  tcpProbeTimeout: 20_000,
  unreachableGrace: 30_000,
  refusedGrace: 30_000,
  syncInterval: 120_000,
})

export const PROFILES = { ...REAL, wan: patient }
