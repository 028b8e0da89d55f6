import { cpSync, realpathSync } from 'node:fs'
import { resolve } from 'node:path'
import { replaceDist } from './dist.mjs'
import { writeDocuments } from './documents.ts'
import { ROOT } from './project.ts'
import { buildInputs } from './sbom.ts'

// Adds the npm package's man pages, licence texts and SBOM to dist/. prepare.mjs runs this after the build.

await replaceDist(
  dist => {
    cpSync(realpathSync(resolve(ROOT, 'dist')), dist, { recursive: true })
    writeDocuments(dist, buildInputs())
  },
  { asDirectory: true },
)
