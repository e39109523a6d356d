import { DownloadButton } from "../search/DownloadButton"
import { MatchList } from "../search/MatchList"
import { SearchForm } from "../search/SearchForm"
import { Card } from "../ui/Card"
import { Segments } from "../ui/Segments"
import { formatOf } from "./rows"
import { Timeline } from "./Timeline"
import { isSearch, viewHref, type ViewerProps } from "./view"

/** The message viewer: the stream around a position, or the matches of a search. */
export function Messages(props: ViewerProps) {
  const { stream, view } = props
  const controls = (
    <>
      {formatOf(stream.contentType) !== "binary" && (
        <Segments
          label="View"
          options={{ Raw: undefined, Text: "text" }}
          value={view.as}
          onValue={(as) => location.assign(viewHref(stream, { ...view, as }, view))}
        />
      )}
      <DownloadButton stream={stream} selection={view} />
    </>
  )
  return (
    <Card title="Messages" aside={controls}>
      <SearchForm stream={stream} view={view} />
      {isSearch(view) ? <MatchList key={JSON.stringify(view)} {...props} /> : <Timeline key={view.as} {...props} />}
    </Card>
  )
}
