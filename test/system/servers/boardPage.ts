/** Reads and operates the page of `dlock board`. */
import type { Page } from "playwright-core"

export const rowOf = (page: Page, key: string) => page.locator("tbody tr").filter({ hasText: key })

export const keysOf = (page: Page) => page.locator(".key").allTextContents()

export const shows = (page: Page, key: string, text: string | RegExp) => rowOf(page, key).getByText(text).waitFor()

export const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click()

export const says = (page: Page, text: string) => page.getByRole("status").getByText(text).waitFor()

export const openDialog = (page: Page, key: string) => rowOf(page, key).getByRole("button").click()
