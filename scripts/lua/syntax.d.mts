export interface Piece {
  readonly file: string
  readonly line: number
  readonly lua: string
}

export function piecesOf(part: Piece & { readonly names?: ReadonlyArray<string> }): ReadonlyArray<Piece>
