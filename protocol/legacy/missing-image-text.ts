import type { MissingImage } from '../api/explanation.ts'

const SENTENCE = /no live member has all of image ([^\s,]{1,300}?)(?:, last held by ([^:]{1,1000}))?: /g

/** Parses missing images out of a status message, because fleetd 0.2 reports them only as text. */
export const missingImagesInText = (text: string): MissingImage[] =>
  [...text.matchAll(SENTENCE)].map(([, image, heldBy]) => ({
    image: image!,
    holders: (heldBy?.split(', ') ?? []).map(each => {
      const [name, status = ''] = each.split(/ \(|\)/)
      return { name: name!, status }
    }),
  }))
