/** Reads and operates the page of `dlock board`. */
import type { Page } from "playwright-core"
import type { Answer } from "../../../cli/board/messages.js"
import { waitFor } from "../../support/until.js"

export const rowOf = (page: Page, key: string) => page.locator("tbody tr").filter({ hasText: key })

export const keysOf = (page: Page) => page.locator(".key").allTextContents()

export const shows = (page: Page, key: string, text: string | RegExp) => rowOf(page, key).getByText(text).waitFor()

export const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click()

export const says = (page: Page, text: string) => page.getByRole("status").getByText(text).waitFor()

export const openDialog = (page: Page, key: string) => rowOf(page, key).getByRole("button").click()

/** Waits until the board has seen each of these many holders of the key renew twice, so that it can notice their loss. */
export const untilRenewed = async (page: Page, key: string, holders = 1): Promise<void> => {
  const leaseEnds = new Map<number | undefined, Set<number>>()
  await waitFor(async () => {
    const { states }: Answer = JSON.parse(await (await fetch(new URL("/changes", page.url()))).text())
    for (const { expiresAt, fencingToken } of states.find((state) => state.key === key)?.holdings ?? []) {
      leaseEnds.set(fencingToken, (leaseEnds.get(fencingToken) ?? new Set<number>()).add(expiresAt))
    }
    return [...leaseEnds.values()].filter(({ size }) => size > 2).length >= holders
  }, 20_000)
}
