// Pulls the image that the argument names, and prints the digest of its first blob.
import { openContainer } from '../../../../cli/images/build/container/index.ts'

const context = { signal: new AbortController().signal, json: true, terminal: process }
const content = await openContainer(context as never, process.argv[2]!, '.')
console.log(content.blobs[0].digest)
await content.close()
