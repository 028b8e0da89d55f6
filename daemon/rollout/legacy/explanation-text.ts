import { type ExplanationPart, missingImagesInText } from '../../../protocol/index.ts'

/**
 * Splits an explanation from fleetd 0.1 or 0.2 by layer. The input is either `LAYER: text; LAYER: text` or a single
 * text for the whole host.
 */
export function partsOfText(whole: string, layers: readonly { readonly layer: string }[]): ExplanationPart[] {
  const parts: ExplanationPart[] = []
  for (const sentence of whole.split('; ')) {
    const layer = layers.find(each => sentence.startsWith(`${each.layer}: `))?.layer
    const last = parts.at(-1)
    if (layer !== undefined) parts.push({ layer, text: sentence.slice(layer.length + 2) })
    else if (last === undefined) parts.push({ text: sentence })
    else last.text += `; ${sentence}`
  }
  return parts.map(part => {
    const [missingImage] = missingImagesInText(part.text)
    return missingImage === undefined ? part : { ...part, missingImage }
  })
}
