"""BlockingAgent has the methods of Agent without `await`. Its handlers run in threads.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 01_without_asyncio.py"""

import posthouse

with posthouse.BlockingAgent("counter") as counter, posthouse.BlockingAgent("editor") as editor:

    @counter.skill("count-words")
    def count_words(call: posthouse.Call[str]) -> int:
        """Counts the words of a text."""
        return len(call.input.split())

    counter.start()
    print("words:", editor.call("count-words", "The relay cannot read this"))
