"""Released members that describe a report's tables."""

from analysis.report.tables.results import Cell


def _remarks(self: Cell) -> list[str]:
    """Return the texts that accompany the value."""
    labels = self.labels or [''] * len(self.below)
    labeled = zip(labels, self.below, strict=True)
    below = [f'{label}: {text}' if label else text for label, text in labeled if text != '–']
    return [self.detail, *below] if self.detail else below


remarks = property(_remarks)
exports_table = property(lambda _: True, doc='Every study saves its main table as LaTeX.')
