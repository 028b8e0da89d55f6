import { cpSync, realpathSync } from 'node:fs'
import { resolve } from 'node:path'
import { replaceDist } from './dist.mjs'
import { texts } from './licences.ts'
import { fleetctl, fleetd } from './man.ts'
import { ROOT } from './project.ts'
import { sbom } from './sbom.ts'
import { put } from './self-contained.ts'

// Adds the npm package's man pages, licence texts and SBOM to dist/. prepare.mjs runs this after the build.

await replaceDist(
  dist => {
    cpSync(realpathSync(resolve(ROOT, 'dist')), dist, { recursive: true })
    put(dist, 'man/fleetctl.1', fleetctl())
    put(dist, 'man/fleetd.8', fleetd())
    put(dist, 'THIRD-PARTY.txt', texts())
    put(dist, 'sbom.cdx.json', sbom())
  },
  { asDirectory: true },
)
