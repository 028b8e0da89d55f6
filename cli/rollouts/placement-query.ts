import type { Plan } from '../../protocol/index.ts'

export type PlacementRequest = Pick<Plan, 'placement' | 'allowDataLoss'>

/** Returns the query parameters with which a draft or a preflight check asks for a placement. */
export const placementQuery = ({
  placement,
  allowDataLoss,
}: PlacementRequest): { placement: string; allowDataLoss: 'true' | undefined } => ({
  placement: JSON.stringify(placement),
  allowDataLoss: allowDataLoss && 'true',
})
