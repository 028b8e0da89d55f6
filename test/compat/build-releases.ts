// Builds every earlier release ahead of the tests, which would otherwise do so while they compete for the processor.
import { buildRelease, RELEASES } from './old-build.ts'

await Promise.all(RELEASES.map(buildRelease))
